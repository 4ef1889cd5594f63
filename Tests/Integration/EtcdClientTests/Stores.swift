import EtcdClient
import Foundation
import Synchronization
import TestKit

/// The stores that the library is tested against: the same tests for each, and one member for all tests of a kind.
enum Stores {
  static let all = StoreCluster.Implementation.allCases

  /// A client of a single member without TLS. Tests share the member, so each uses its own keys.
  static func lone(_ implementation: StoreCluster.Implementation) throws -> Etcd {
    try Etcd(endpoints: [try loneEndpoint(implementation)])
  }

  static func loneEndpoint(_ implementation: StoreCluster.Implementation) throws -> String {
    try started.withLock { started in
      if let cluster = started[implementation] { return cluster.endpoint }
      let cluster = Started(try StoreCluster(implementation))
      started[implementation] = cluster
      return cluster.endpoint
    }
  }

  /// Ends with the process: a guardian stops the member.
  private struct Started: @unchecked Sendable {
    // Nobody changes it.
    private let cluster: StoreCluster
    let endpoint: String

    init(_ cluster: StoreCluster) {
      self.cluster = cluster
      endpoint = "http://\(cluster.members[0].endpoint)"
    }
  }
  private static let started = Mutex<[StoreCluster.Implementation: Started]>([:])
}

/// Waits until a condition holds, at most 20 seconds.
func eventually(_ condition: () async throws -> Bool) async throws -> Bool {
  for _ in 0..<400 {
    if try await condition() { return true }
    try await Task.sleep(for: .milliseconds(50))
  }
  return false
}
