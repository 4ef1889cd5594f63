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
  /// The service CIDR, which no pod CIDR may overlap; nil if it is unknown.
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

  /// Takes a deleted node's CIDR last: that machine may still run pods, and other nodes may still route to it.
  func choose(besides taken: [CIDR], avoiding freed: [CIDR]) -> CIDR? {
    first(besides: taken + freed) ?? first(besides: taken)
  }

  /// The first CIDR that overlaps none of `taken`; nil if there is none. O(n) for n CIDRs.
  func first(besides taken: [CIDR]) -> CIDR? {
    let all: [CIDR] = taken.filter(cluster.overlaps) + (services.map { [$0] } ?? [])
    let blocks: Set<CIDR> = Set(all.map { CIDR($0.first, prefixLength: $0.prefixLength) })
    let otherSizes: [CIDR] = all.filter { $0.prefixLength != prefixLength }
    var next = cluster.firstBlock(prefixLength: prefixLength)
    while let block = next {
      guard let other = blocks.contains(block) ? block : otherSizes.first(where: block.overlaps) else { return block }
      // Skip past the overlapping CIDR, which may be larger than one block.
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
    // A single worker, because each assignment must see the previous one.
    reconciler = Reconciler(name: "node-blocks", queue: queue, workers: 1, log: context.log) { key in
      guard let node = context.informer(.nodes).get(key) else {
        given.forget(key.name)
        // The deleted node's CIDR is free now, so requeue the nodes that still lack one.
        for node in context.informer(.nodes).list() where node["spec"]["podCIDR"].isEmpty { queue.add(ObjectKey(node)) }
        return
      }
      try await Self.reconcile(node, key, allocators, context, given)
    }
    context.informer(.nodes).addHandler { change in
      if case .deleted(let node) = change { given.noteFreed(CIDR.allAssigned(to: node), AnyObjectView(node).name) }
      queue.add(ObjectKey(change.object))
    }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ node: Value, _ key: ObjectKey, _ allocators: [PodCIDRAllocator], _ context: ControllerContext,
    _ given: AssignedCIDRs
  ) async throws {
    guard node["spec"]["podCIDR"].isEmpty, !AnyObjectView(node).isBeingDeleted else { return }
    let taken = context.informer(.nodes).unordered().flatMap(CIDR.allAssigned) + given.all(besides: key.name)
    let blocks = allocators.compactMap { $0.choose(besides: taken, avoiding: given.freed(besides: key.name)) }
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
      // The node is gone, or already has a pod CIDR: it set its own meanwhile, or an earlier attempt succeeded but its
      // response was lost. Record that CIDR as taken, because the cache doesn't show it yet.
      let now = try await context.client.list(.nodes, fieldSelector: FieldSelector.text(name: key.name))["items"][0]
      given.note(CIDR.allAssigned(to: now), key.name)
    } catch {
      context.events.record(
        node, .warning, reason: "CIDRAssignmentFailed", message: "Node \(key.name) status is now: CIDRAssignmentFailed")
      throw error
    }
  }
}

/// Assignments that the cache doesn't show yet, or no longer.
private final class AssignedCIDRs: Sendable {
  /// So many deleted nodes are remembered.
  private static let mostDeleted: Int = 1_024

  private let blocks = Mutex<[String: [CIDR]]>([:])
  private let deleted: Mutex<[(node: String, blocks: [CIDR])]> = Mutex([])

  func noteFreed(_ freed: [CIDR], _ node: String) {
    deleted.withLock { $0 = $0.suffix(Self.mostDeleted - 1) + [(node, freed)] }
  }

  func freed(besides node: String) -> [CIDR] { deleted.withLock { $0.filter { $0.node != node }.flatMap(\.blocks) } }

  func note(_ given: [CIDR], _ node: String) { blocks.withLock { $0[node] = given.isEmpty ? nil : given } }
  func forget(_ node: String) { _ = blocks.withLock { $0.removeValue(forKey: node) } }
  func all(besides node: String) -> [CIDR] {
    blocks.withLock { blocks in blocks.filter { $0.key != node }.flatMap(\.value) }
  }
}
