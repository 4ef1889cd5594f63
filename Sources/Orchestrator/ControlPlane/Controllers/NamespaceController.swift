import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema
import Synchronization

/// Empties namespaces that are being deleted.
///
/// A namespace that is deleted keeps existing, `Terminating`, until everything in it is gone; then this
/// controller takes the finalizer `kubernetes` away and the API server lets it go. While pods end or finalizers hold
/// objects, only their kinds are polled, so that waiting namespaces don't hold up the others.
final class NamespaceController: Sendable {
  /// Before the first sweep, so that every API server refuses new objects by then; and between sweeps.
  private static let pause: Duration = .seconds(1)
  /// The pause while an aggregated API server is down. Each of these sweeps lists all kinds.
  private static let discoveryPause: Duration = .seconds(5)
  private static let workers: Int = 4

  private let context: ControllerContext
  private let queue: WorkQueue<ObjectKey> = WorkQueue()
  /// By namespace, the types that its last sweep left.
  private let awaited: Mutex<[ObjectKey: Set<ResourceType>]> = Mutex([:])

  init(_ context: ControllerContext) {
    self.context = context
    context.informer(.namespaces).addHandler { [queue] change in
      if AnyObjectView(change.object).isBeingDeleted { queue.add(ObjectKey(change.object), after: Self.pause) }
    }
  }

  func run() async {
    await Reconciler(name: "namespace", queue: queue, workers: Self.workers, log: context.log) { key in
      // Gone already, while the cache still shows it.
      do { try await self.reconcile(key) } catch let error as StatusError where error.code == 404 {}
    }.run()
  }

  private func reconcile(_ key: ObjectKey) async throws {
    let left = awaited.withLock { $0.removeValue(forKey: key) }
    guard context.informer(.namespaces).get(key).map(AnyObjectView.init)?.isBeingDeleted == true else { return }
    // The cache may still show a namespace whose name has a new bearer, and that one's objects live.
    let client = context.client
    var namespace = try await client.get(.namespaces, name: key.name)
    guard AnyObjectView(namespace).isBeingDeleted else { return }
    let sweep = NamespaceSweep {
      try await client.list($0, namespace: key.name)["items"].elements
    } delete: {
      try await client.delete($0, namespace: key.name, name: $1.name, uid: $1.uid, propagation: "Background")
    }
    var remains = try await sweep.run(Array(left ?? []))
    // Only a sweep of all kinds shows that the namespace is empty.
    if remains.types.isEmpty || NamespaceRemains.awaitsDiscovery(namespace) {
      let aggregated: AggregatedKinds = try await AggregatedKinds(verbs: ["list", "delete"], client)
      remains = try await sweep.run(Self.namespacedTypes + customTypes() + aggregated.types.filter(\.isNamespaced))
      remains.undiscovered = aggregated.failures
    }
    if !remains.types.isEmpty { awaited.withLock { $0[key] = remains.types } }
    if remains.tell(in: &namespace, now: .now) {
      namespace = try await client.update(.namespaces, namespace, subresource: "status")
    }
    if let refusal = remains.refusal { throw refusal }
    guard remains.undiscovered.isEmpty else { return queue.add(key, after: Self.discoveryPause) }
    guard remains.types.isEmpty else { return queue.add(key, after: Self.pause) }
    let finalizers = namespace["spec"]["finalizers"].strings
    namespace["spec"]["finalizers"] = Value(finalizers.filter { $0 != "kubernetes" })
    try await client.update(.namespaces, namespace, subresource: "finalize")
  }

  private func customTypes() async throws -> [ResourceType] {
    try await context.currentDefinitions().filter { $0.isNamespaced && !$0.isBeingDeleted }.map { ResourceType($0) }
  }

  /// Everything that can live in a namespace, one type a stored kind.
  private static let namespacedTypes: [ResourceType] = {
    var seen: Set<String> = []
    return Scheme.builtIn.resources
      .filter { $0.isNamespaced && $0.verbs.contains("delete") && $0.verbs.contains("list") }
      .filter { seen.insert($0.storagePrefix).inserted }
      .map { ResourceType($0.kind, plural: $0.plural, isNamespaced: true) }
  }()
}
