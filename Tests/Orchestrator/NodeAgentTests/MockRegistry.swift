import Foundation
import HTTPServer
import KubeAPI
import Synchronization
import TestKit

@testable import Images
@testable import Linux

/// An image of one file, `/data`, as manifests and blobs by their references.
struct MockImage: Sendable {
  static let data: [UInt8] = (0..<200_000).map { UInt8(truncatingIfNeeded: $0 &* 7 &+ $0 >> 9) }

  private(set) var content: [String: [UInt8]] = [:]
  private(set) var layer: [UInt8] = []

  init() { self.init(compress: { $0 }) }

  /// Tagged `v1`.
  init(compress: ([UInt8]) throws -> [UInt8]) rethrows {
    var archive = Archive()
    archive.add("data", content: Self.data)
    archive.finish()
    layer = try compress(archive.bytes)
    diffID = Digest(of: archive.bytes)
    let own = manifest(architecture: Machine.architecture)
    tag("v1", own)
  }

  private var diffID = Digest(of: [])

  /// - Returns: its descriptor.
  mutating func add(_ bytes: [UInt8]) -> Value {
    content["\(Digest(of: bytes))"] = bytes
    return ["digest": Value("\(Digest(of: bytes))"), "size": Value(bytes.count)]
  }

  mutating func manifest(architecture: String) -> Value {
    let configuration: Value = [
      "os": "linux", "architecture": Value(architecture), "rootfs": ["diff_ids": [Value("\(diffID)")]],
    ]
    let (config, layer) = (add(configuration.json), add(self.layer))
    return add((["schemaVersion": 2, "config": config, "layers": [layer]] as Value).json)
  }

  mutating func index(_ entries: [Value]) -> Value { add((["manifests": .array(entries)] as Value).json) }

  mutating func tag(_ name: String, _ descriptor: Value) { content[name] = content[descriptor["digest"].string ?? ""] }
}

/// A registry on the loopback that has one image in every repository, and knows ranges.
final class MockRegistry: Sendable {
  /// Answers in the registry's place, or returns nil.
  typealias Interceptor = @Sendable (HTTPRequest) -> HTTPResponse?

  private final class Log: Sendable {
    let requests = Mutex<[HTTPRequest]>([])
  }

  let port: Int
  private let log: Log
  private let serving: Task<Void, any Error>

  var address: String { "127.0.0.1:\(port)" }
  var requests: [HTTPRequest] { log.requests.withLock { $0 } }
  /// The values that a header had.
  func saw(_ header: String) -> [String] { requests.compactMap { $0.fields[header] } }

  init(_ image: MockImage = MockImage(), tls: TLSSettings? = nil, _ intercept: @escaping Interceptor = { _ in nil })
    async throws
  {
    let log = Log()
    self.log = log
    let listener = HTTPListener(address: "127.0.0.1", port: 0, tls: tls) { request in
      log.requests.withLock { $0.append(request) }
      return intercept(request) ?? MockRegistry.respond(request, image)
    }
    port = try await listener.bind()
    serving = Task { try await listener.run() }
  }

  deinit { serving.cancel() }

  static func start(of request: HTTPRequest) -> Int? {
    request.fields["range"].flatMap { Int($0.dropFirst("bytes=".count).dropLast()) }
  }

  private static func respond(_ request: HTTPRequest, _ image: MockImage) -> HTTPResponse {
    guard let bytes = image.content[request.target.segments.last ?? ""] else { return HTTPResponse(status: 404) }
    guard let start = start(of: request) else { return HTTPResponse(status: 200, body: .bytes(bytes)) }
    return HTTPResponse(
      status: 206, fields: ["Content-Range": "bytes \(start)-\(bytes.count - 1)/\(bytes.count)"],
      body: .bytes(Array(bytes[start...])))
  }
}

/// A node's directory with its registry settings and its store.
final class PullFixture {
  private let folder = TestFolder()
  var settings = RegistrySettings()
  var path: String { folder.path }
  var store: ImageStore { ImageStore(root: path + "/images") }

  init() {
    settings.files = [path + "/registries.yaml"]
    settings.hostsDirectories = [path + "/certs.d"]
  }

  func write(_ file: String, _ text: String) throws {
    try Disk.makeDirectories(URL(fileURLWithPath: "\(path)/\(file)").deletingLastPathComponent().path)
    try Disk.write(Array(text.utf8), to: "\(path)/\(file)")
  }

  /// Pulls as a newly started agent does, and checks what the image holds.
  ///
  /// - Returns: nil, or the error's text.
  func pull(_ reference: String, _ secrets: [RegistryCredential] = []) async -> String? {
    do {
      guard let name = ImageName(reference) else { return "no name" }
      let image = try await ImagePuller(store: store, settings: settings).pull(name, credentials: secrets)
      guard try Disk.read(store.layerPath(image.layers[0]) + "/data") == MockImage.data else { return "other content" }
      try store.remove([image.manifest])
      return nil
    } catch {
      return "\(error)"
    }
  }
}
