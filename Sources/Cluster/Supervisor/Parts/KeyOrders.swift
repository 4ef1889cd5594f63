import ClusterPlan
import Machines
import Primitives

/// Picks up the new keys from `martlet certificate`. This part has no process, and starts between the store and the API
/// servers.
struct KeyOrders: Part {
  /// How often the start tries to read the store, which may be electing a leader. If all attempts fail, `follow`
  /// catches up later.
  private static let attempts: Int = 2

  private let follower: RotationFollower?
  private let shape: ClusterShape

  init(shape: ClusterShape) {
    self.shape = shape
    follower = RotationFollower(
      directory: shape.directory,
      endpoints: shape.isWorker ? [] : shape.endpoints.split(separator: ",").map(String.init),
      isOwnStore: shape.options.foreignStore == nil, address: shape.address, externalAddress: shape.externalAPIAddress,
      nodes: shape.nodes.map(\.name))
  }

  func start() async throws {
    guard let follower else { return }
    for _ in 0..<Self.attempts {
      guard let isStaged = try? await follower.poll(isStarting: true) else { continue }
      if isStaged { throw Reconfigured() }
      // A rotation waits for every member of the cluster's own store, but may not know of a machine without one.
      if shape.options.foreignStore != nil, let failure = follower.failure {
        throw StartFailure(
          "this machine has missed a rotation of the cluster's keys, and would accept revoked credentials "
            + "(\(failure)): \(shape.advice.leaveAndJoin)")
      }
      return
    }
  }

  /// Call it regularly while all parts run.
  func follow() async throws(Reconfigured) {
    if (try? await follower?.poll(isStarting: false)) == true { throw Reconfigured() }
  }

  func waitUntilReady() {}
  func stop() {}
}
