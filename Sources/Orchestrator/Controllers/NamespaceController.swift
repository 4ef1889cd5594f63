import KubeAPI
import KubeClient

/// Empties namespaces that are being deleted.
///
/// A namespace that is deleted keeps existing, `Terminating`, until everything in it is gone; then this
/// controller takes the finalizer `kubernetes` away and the API server lets it go.
struct NamespaceController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  /// How often a namespace that isn't empty yet is looked at again.
  private static let pollInterval = Duration.seconds(1)

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    reconciler = Reconciler(name: "namespace", queue: queue, workers: 2, log: context.log) { key in
      try await Self.reconcile(key, context, queue)
    }
    context.informer(.namespaces).addHandler { queue.add(ObjectKey($0.object)) }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>
  ) async throws {
    guard let object = context.informer(.namespaces).get(key) else { return }
    let namespace = AnyObjectView(object)
    guard namespace.isBeingDeleted else { return }
    // The cache may still show a namespace whose name has a new bearer, and that one's objects live.
    do {
      let current = AnyObjectView(try await context.client.get(.namespaces, name: key.name))
      guard current.uid == namespace.uid else { return }
    } catch let error as StatusError where error.code == 404 { return }
    var isEmpty = true
    var remains = NamespaceRemains()
    let customTypes = context.informer(.customResourceDefinitions).list().map(CustomResourceDefinitionView.init)
      .filter { $0.isEstablished && $0.isNamespaced && !$0.isBeingDeleted }.map { ResourceType($0) }
    for type in namespacedTypes + customTypes {
      let objects: [Value]
      do {
        objects = try await context.client.list(type, namespace: key.name)["items"].elements
      } catch let error as StatusError {
        // What needs a conversion that nobody makes any more, say.
        remains.add(error, of: type)
        if type == .pods { break }
        continue
      }
      if !objects.isEmpty { isEmpty = false }
      remains.add(objects, of: type)
      for object in objects where !AnyObjectView(object).isBeingDeleted {
        do {
          try await context.client.delete(
            type, namespace: key.name, name: AnyObjectView(object).name,
            uid: AnyObjectView(object).uid, propagation: "Background")
        } catch let error as StatusError where error.code == 404 || error.code == 409 {
        } catch let error as StatusError {
          // What a webhook protects, say, keeps nothing else alive. One that doesn't answer takes its time for each.
          remains.add(error, of: type)
          if error.code >= 500 { break }
        }
      }
      if type == .pods, !objects.isEmpty,
        try await !context.client.list(type, namespace: key.name)["items"].elements.isEmpty
      {
        break
      }
    }
    var told = object
    if remains.tell(in: &told, now: .now) {
      told = try await context.client.update(.namespaces, told, subresource: "status")
    }
    if let refusal = remains.refusal { throw refusal }
    guard isEmpty else { return queue.add(key, after: pollInterval) }
    var finalized = told
    finalized["spec"]["finalizers"] = Value(
      told["spec"]["finalizers"].strings.filter { $0 != "kubernetes" })
    try await context.client.create(.namespaces, finalize: finalized)
  }

  /// Everything that can live in a namespace, one type a stored kind. Pods come first, and the rest waits until they
  /// are gone: no pod runs on without the network policy that confines it.
  /// Source: Kubernetes enhancement 5080, "Ordered Namespace Deletion".
  private static let namespacedTypes: [ResourceType] = {
    var seen: Set<String> = []
    let types = Scheme.builtIn.resources
      .filter { $0.isNamespaced && $0.verbs.contains("delete") && $0.verbs.contains("list") }
      .filter { seen.insert($0.storagePrefix).inserted }
      .map { ResourceType($0.kind, plural: $0.plural, isNamespaced: true) }
    return types.filter { $0 == .pods } + types.filter { $0 != .pods }
  }()
}

extension APIClient {
  /// Writes a namespace's finalizers, through the subresource that alone may.
  fileprivate func create(_ type: ResourceType, finalize namespace: Value) async throws {
    try await update(type, namespace, subresource: "finalize")
  }
}
