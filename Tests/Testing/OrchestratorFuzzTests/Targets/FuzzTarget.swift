/// The orchestrator's fuzz targets: the decoders of data from clients, pods, registries and images.
///
/// Each target takes any bytes and must return. Input that its decoder accepts must also have the target's properties.
/// `OrchestratorFuzzTests` replays seeds, mutations and the corpus; `Scripts/find-bugs/fuzz` searches for more, and
/// finds the targets' names in the lines below.
enum FuzzTarget: String, CaseIterable, Sendable {
  case tar
  case images
  case manifests
  case toml
  case http1
  case paths
  case headers
  case spdy
  case dns
  case json
  case yaml
  case protobuf
  case objects
  case patches
  case ownership
  case webhooks
  case selectors
  case scalars
  case cel
  case regex

  /// Runs the target on an input; a broken property ends the process.
  ///
  /// - Returns: whether the decoder accepted the input.
  @discardableResult
  func run(_ bytes: [UInt8]) -> Bool { fuzzer.run(bytes) }

  /// Well-formed inputs to start from.
  var seeds: [[UInt8]] { fuzzer.seeds }

  private var fuzzer: any Fuzzer.Type {
    switch self {
    case .tar: TarFuzzer.self
    case .images: ImageFuzzer.self
    case .manifests: ManifestFuzzer.self
    case .toml: TOMLFuzzer.self
    case .http1: HTTP1Fuzzer.self
    case .paths: PathFuzzer.self
    case .headers: HeaderFuzzer.self
    case .spdy: SPDYFuzzer.self
    case .dns: DNSFuzzer.self
    case .json: JSONFuzzer.self
    case .yaml: YAMLFuzzer.self
    case .protobuf: ProtobufFuzzer.self
    case .objects: ObjectFuzzer.self
    case .patches: PatchFuzzer.self
    case .ownership: OwnershipFuzzer.self
    case .webhooks: WebhookFuzzer.self
    case .selectors: SelectorFuzzer.self
    case .scalars: ScalarFuzzer.self
    case .cel: ExpressionFuzzer.self
    case .regex: PatternFuzzer.self
    }
  }
}

/// One target's properties and seeds.
protocol Fuzzer {
  /// - Returns: whether the decoder accepted the input.
  static func run(_ bytes: [UInt8]) -> Bool
  static var seeds: [[UInt8]] { get }
}

extension [UInt8] {
  var text: String { String(decoding: self, as: UTF8.self) }

  /// A piece size of 1 to 7 bytes, for cutting the input as a network might.
  var pieceSize: Int { 1 + count % 7 }

  func pieces(of size: Int) -> [[UInt8]] {
    stride(from: 0, to: count, by: size).map { Array(self[$0...].prefix(size)) }
  }
}

extension [String] {
  var bytes: [[UInt8]] { map { [UInt8]($0.utf8) } }
}
