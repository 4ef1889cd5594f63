import Machines

/// Takes up the new keys of `martlet certificate`. It has no process, and starts between the store and the API servers.
struct KeyOrders: Part {
  /// Reads of the store at the start, which may be electing a leader. After the last, `follow` catches up.
  private static let attempts: Int = 2

  private let follower: RotationFollower?

  init(shape: ClusterShape) {
    follower = RotationFollower(
      directory: shape.directory,
      endpoints: shape.isWorker ? [] : shape.endpoints.split(separator: ",").map(String.init),
      address: shape.address, externalAddress: shape.externalAPIAddress, nodes: shape.nodes.map(\.name))
  }

  func start() async throws {
    guard let follower else { return }
    for _ in 0..<Self.attempts {
      guard let isStaged = try? await follower.poll(isStarting: true) else { continue }
      if isStaged { throw Reconfigured() }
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
