import KubeAPI
import KubeClient

/// Gives every namespace the ServiceAccount `default`, without which it can't have pods.
///
/// Namespaces that are being emptied take their time. So this has a queue of its own: a new one doesn't wait for them.
struct ServiceAccountController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  private static let name = "default"

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    reconciler = Reconciler(name: "serviceaccount", queue: queue, workers: 1, log: context.log) {
      try await Self.reconcile($0, context)
    }
    context.informer(.namespaces).addHandler { queue.add(ObjectKey($0.object)) }
    context.informer(.serviceAccounts).addHandler { change in
      guard case .deleted(let account) = change, AnyObjectView(account).name == Self.name else { return }
      queue.add(ObjectKey(namespace: "", name: AnyObjectView(account).namespace))
    }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(_ key: ObjectKey, _ context: ControllerContext) async throws {
    guard let namespace = context.informer(.namespaces).get(key), !AnyObjectView(namespace).isBeingDeleted,
      context.informer(.serviceAccounts).get(namespace: key.name, name: name) == nil
    else { return }
    do {
      try await context.client.create(
        .serviceAccounts, namespace: key.name,
        [
          "apiVersion": "v1", "kind": "ServiceAccount",
          "metadata": ["name": Value(name), "namespace": Value(key.name)],
        ])
    } catch let error as StatusError
      where error.reason == .alreadyExists || error.code == 404 || error.isTerminating
    {}
  }
}
