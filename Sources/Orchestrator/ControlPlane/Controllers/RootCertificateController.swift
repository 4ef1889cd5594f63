import KubeAPI
import KubeClient

/// Gives every namespace the ConfigMap `kube-root-ca.crt`, by which pods know the API server.
struct RootCertificateController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  static let name = "kube-root-ca.crt"
  private static let descriptionKey = "kubernetes.io/description"

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    reconciler = Reconciler(
      name: "root-ca-cert-publisher", queue: queue, workers: 1, log: context.log
    ) { try await Self.reconcile($0, context) }
    guard context.rootCertificates != nil else { return }
    context.informer(.namespaces).addHandler { queue.add(ObjectKey($0.object)) }
    context.informer(.configMaps).addHandler { change in
      let map = AnyObjectView(change.object)
      if map.name == Self.name { queue.add(ObjectKey(namespace: "", name: map.namespace)) }
    }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(_ key: ObjectKey, _ context: ControllerContext) async throws {
    guard let certificates = context.rootCertificates,
      let namespace = context.informer(.namespaces).get(key), !AnyObjectView(namespace).isBeingDeleted
    else { return }
    let wanted: Value = ["ca.crt": Value(certificates)]
    let current = context.informer(.configMaps).get(namespace: key.name, name: name)
    // Labels and annotations of others stay.
    var map: Value = current ?? ["kind": "ConfigMap", "apiVersion": "v1", "metadata": ["name": Value(name)]]
    guard map["data"] != wanted || map["metadata"]["annotations"][descriptionKey].isEmpty else { return }
    map["data"] = wanted
    map["metadata"]["annotations"][descriptionKey] = Value(
      "Contains a CA bundle that can be used to verify the kube-apiserver when using internal "
        + "endpoints such as the internal service IP or kubernetes.default.svc. No other usage "
        + "is guaranteed across distributions of Kubernetes clusters.")
    do {
      if current == nil {
        try await context.client.create(.configMaps, namespace: key.name, map)
      } else {
        try await context.client.update(.configMaps, map)
      }
    } catch let error as StatusError
      where error.reason == .alreadyExists || error.code == 404 || error.isTerminating
    {}
  }
}
