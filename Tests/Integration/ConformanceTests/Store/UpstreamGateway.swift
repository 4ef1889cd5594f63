import Foundation
import TestKit

/// What the JSON gateway of etcd's own release answered, recorded from 3.5.1.
///
/// Debian builds etcd 3.5 with a later grpc-gateway, whose errors and streams no release of 3.5 has. So Debian's etcd is
/// the peer for everything but the gateway. `UPSTREAM_ETCD=PATH swift test --filter …` records the answers again.
enum UpstreamGateway {
  /// - Parameter record: asks a fresh store of one member.
  static func answers(_ name: String, record: (StoreCluster) throws -> [String]) throws -> [String] {
    let file = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appending(
      path: "Golden/Gateway/\(name).json")
    if let path = ProcessInfo.processInfo.environment["UPSTREAM_ETCD"] {
      let encoder = JSONEncoder()
      encoder.outputFormatting = [.prettyPrinted, .withoutEscapingSlashes]
      try encoder.encode(try record(try StoreCluster(.etcd, program: Program(path: path)))).write(to: file)
    }
    return try JSONDecoder().decode([String].self, from: Data(contentsOf: file))
  }
}
