import Mutation
import Primitives

/// What is fuzzed of the store: every decoder that sees bytes of others, and `Store.apply` itself.
///
/// Each target takes any bytes and must come back. Beyond that each holds a property: what was read and
/// written again reads the same, however the bytes are cut the outcome is one, and all members that apply the
/// same entries agree. `FuzzTests` replays the corpus; `martlet-fuzz`, built with libFuzzer, drives a target by
/// coverage.
public enum FuzzTarget: String, CaseIterable, Sendable {
  /// A server's HTTP/2 connection, past the preface: frames and header compression.
  case http2
  /// A message that a client has packed.
  case gzip
  /// Protobuf requests of clients.
  case requests
  /// The JSON gateway's requests and answers.
  case gateway
  /// A member's configuration file.
  case configuration
  /// What a client says by WebSocket.
  case webSocket = "websocket"
  /// Signed tokens of clients.
  case tokens
  /// Messages between members.
  case peers
  /// What comes on a connection between members: a greeting, and messages in frames.
  case frames
  /// A segment of the write-ahead log.
  case log
  /// A snapshot file.
  case snapshot
  /// Entries of the replicated log, applied on several members.
  case apply
  /// The same on whole members, with their logs and snapshots.
  case member
  /// An etcd snapshot that is imported.
  case etcdImport = "import"

  /// Runs the target on an input; a broken property ends the process.
  public func run(_ bytes: [UInt8]) {
    switch self {
    case .http2: fuzzConnection(bytes)
    case .gzip: fuzzGzip(bytes)
    case .requests:
      fuzzRequests(bytes)
      fuzzAgreement(bytes)
    case .gateway: fuzzGateway(bytes)
    case .configuration: fuzzConfiguration(bytes)
    case .webSocket: fuzzWebSocket(bytes)
    case .tokens: fuzzToken(bytes)
    case .peers: fuzzPeerMessage(bytes)
    case .frames: fuzzFrames(bytes)
    case .log: fuzzLog(bytes)
    case .snapshot: fuzzSnapshot(bytes)
    case .apply: fuzzApply(bytes)
    case .member: fuzzMember(bytes)
    case .etcdImport: fuzzImport(bytes)
    }
  }

  /// Well-formed inputs to start from.
  public var seeds: [[UInt8]] {
    switch self {
    case .http2: connectionSeeds()
    case .gzip: gzipSeeds()
    case .requests: requestSeeds()
    case .gateway: gatewaySeeds()
    case .configuration: configurationSeeds()
    case .webSocket: webSocketSeeds()
    case .tokens: tokenSeeds()
    case .peers: peerMessageSeeds()
    case .frames: frameSeeds()
    case .log: logSeeds()
    case .snapshot: snapshotSeeds()
    case .apply: applySeeds()
    case .member: memberSeeds()
    case .etcdImport: importSeeds()
    }
  }

  /// A damaged copy of a seed, or noise.
  public func input(_ random: inout RandomSource) -> [UInt8] { Mutator.damaged(seeds, &random) }
}
