import KubeAPI
import KubeClient
import Primitives
import Synchronization

/// Chooses each node's pod CIDR out of the cluster CIDR.
///
/// A node keeps its pod CIDR until it is deleted. A node that brings its own keeps it, and no other node gets any part
/// of it.
/// Source: Kubernetes, kube-controller-manager's `--allocate-node-cidrs`.
public struct PodCIDRAllocator: Sendable {
  /// The addresses of all pods.
  public let cluster: CIDR
  /// The prefix length of a pod CIDR.
  public let prefixLength: Int
  /// The addresses of services, of which no pod may have one; nil for unknown.
  public let services: CIDR?

  /// - Returns: nil where no CIDR of that length fits into `cluster`.
  public init?(cluster: CIDR, prefixLength: Int, services: CIDR? = nil) {
    guard prefixLength >= cluster.prefixLength, prefixLength <= (cluster.isV6 ? 126 : 30) else {
      return nil
    }
    self.cluster = cluster
    self.prefixLength = prefixLength
    self.services = services
  }

  /// The first CIDR that overlaps none of `taken`; nil if there is none. O(n) for n CIDRs.
  func first(besides taken: [CIDR]) -> CIDR? {
    let all: [CIDR] = taken.filter(cluster.overlaps) + (services.map { [$0] } ?? [])
    let blocks: Set<CIDR> = Set(all.map { CIDR($0.first, prefixLength: $0.prefixLength) })
    let otherSizes: [CIDR] = all.filter { $0.prefixLength != prefixLength }
    var next = cluster.firstBlock(prefixLength: prefixLength)
    while let block = next {
      guard let other = blocks.contains(block) ? block : otherSizes.first(where: block.overlaps) else { return block }
      // Behind what is in the way, however large it is.
      next = cluster.block(
        behind: other.prefixLength < prefixLength ? other : block, prefixLength: prefixLength)
    }
    return nil
  }
}

/// Assigns a pod CIDR of each family to each node that has none.
struct PodCIDRController: Sendable {
  private let context: ControllerContext
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext, _ allocators: [PodCIDRAllocator]) {
    self.context = context
    let queue = WorkQueue<ObjectKey>()
    let given = AssignedCIDRs()
    // One at a time: each must know what the one before got.
    reconciler = Reconciler(name: "node-blocks", queue: queue, workers: 1, log: context.log) { key in
      guard let node = context.informer(.nodes).get(key) else {
        given.forget(key.name)
        // Its CIDR is free for the nodes that wait.
        for node in context.informer(.nodes).list() where node["spec"]["podCIDR"].isEmpty { queue.add(ObjectKey(node)) }
        return
      }
      try await Self.reconcile(node, key, allocators, context, given)
    }
    context.informer(.nodes).addHandler { queue.add(ObjectKey($0.object)) }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ node: Value, _ key: ObjectKey, _ allocators: [PodCIDRAllocator], _ context: ControllerContext,
    _ given: AssignedCIDRs
  ) async throws {
    guard node["spec"]["podCIDR"].isEmpty else { return }
    let taken = context.informer(.nodes).unordered().flatMap(CIDR.allAssigned) + given.all(besides: key.name)
    let blocks = allocators.compactMap { $0.first(besides: taken) }
    // All families or none: a node's pod CIDRs can't be changed later.
    guard blocks.count == allocators.count else {
      context.events.record(
        node, .warning, reason: "CIDRNotAvailable",
        message: "Node \(key.name) status is now: CIDRNotAvailable")
      return
    }
    given.note(blocks, key.name)
    do {
      try await context.client.patch(
        .nodes, name: key.name, .merge,
        [
          "metadata": ["uid": node["metadata"]["uid"]],
          "spec": ["podCIDR": Value(blocks[0].description), "podCIDRs": .array(blocks.map { Value($0.description) })],
        ])
    } catch let error as StatusError where [404, 409, 422].contains(error.code) {
      // It has gone, or has one: brought in the meantime, or given by an earlier try of which no answer came. That is
      // taken, though the cache doesn't show it yet.
      let now = try await context.client.list(.nodes, fieldSelector: "metadata.name=\(key.name)")["items"][0]
      given.note(CIDR.allAssigned(to: now), key.name)
    }
  }
}

/// Assignments that the cache doesn't show yet.
private final class AssignedCIDRs: Sendable {
  private let blocks = Mutex<[String: [CIDR]]>([:])

  func note(_ given: [CIDR], _ node: String) { blocks.withLock { $0[node] = given.isEmpty ? nil : given } }
  func forget(_ node: String) { _ = blocks.withLock { $0.removeValue(forKey: node) } }
  func all(besides node: String) -> [CIDR] {
    blocks.withLock { blocks in blocks.filter { $0.key != node }.flatMap(\.value) }
  }
}
