import KubeAPI
import KubeClient
import Primitives
import Synchronization

/// Keeps the Endpoints of each Service with a selector: the older form of what EndpointSlices tell.
struct EndpointsController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  /// The most addresses that one object tells; beyond, a note says so. Source: Kubernetes, "Endpoints".
  static let capacity = 1000
  static let overCapacityKey = "endpoints.kubernetes.io/over-capacity"

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let deleted = DeletedServices()
    let pace: Pace = Pace()
    reconciler = Reconciler(name: "endpoint", queue: queue, workers: 4, log: context.log) {
      try await Self.reconcile($0, context, deleted, pace)
    }
    context.informer(.services).addHandler { change in
      let key = ObjectKey(change.object)
      if case .deleted = change { deleted.note(key) }
      queue.add(key)
    }
    context.informer(.endpoints).addHandler {
      queue.add(ObjectKey($0.object), after: pace.shortPause(of: ObjectKey($0.object)))
    }
    context.followPodsOfServices(queue, pace)
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ deleted: DeletedServices, _ pace: Pace
  ) async throws {
    let current = context.informer(.endpoints).get(key)
    guard let object = context.informer(.services).get(key) else {
      // Endpoints have no owner: they go with their Service. Some never had one, and stay.
      if let current, deleted.contains(key) || isManaged(AnyObjectView(current)),
        // A user may have made both again.
        try await context.findCurrent(.services, namespace: key.namespace, name: key.name) == nil
      {
        try await context.client.delete(.endpoints, unchanged: current)
      }
      return deleted.forget(key)
    }
    deleted.forget(key)
    let service = ServiceView(object)
    guard ServiceEndpoints.areFollowed(service) else { return }
    let wanted: Value? = pace.measure(key) {
      let pods: [PodView] = context.pods(in: key.namespace, matching: LabelSelector(labels: service.selector))
      return decide(service, pods: pods, current: current)
    }
    guard let wanted else { return }
    do {
      if current == nil {
        try await context.client.create(.endpoints, namespace: key.namespace, wanted)
      } else {
        try await context.client.update(.endpoints, wanted)
      }
    } catch let error as StatusError where error.isTerminating {
      return
    } catch let error as StatusError where ![404, 409].contains(error.code) {
      let (reason, action): (String, String) =
        current == nil
        ? ("FailedToCreateEndpoint", "create endpoint for service") : ("FailedToUpdateEndpoint", "update endpoint")
      context.events.record(wanted, .warning, reason: reason, message: "Failed to \(action) \(key): \(error.message)")
      throw error
    }
  }

  /// Marks Endpoints that follow a selector.
  static let managedKey = "endpoints.kubernetes.io/last-change-trigger-time"
  private static let managerLabel: String = "endpoints.kubernetes.io/managed-by"
  private static let manager: Value = "endpoint-controller"

  /// Earlier releases wrote only the annotation, and kube-controller-manager sometimes writes only the label.
  private static func isManaged(_ endpoints: AnyObjectView) -> Bool {
    endpoints.annotations.has(managedKey) || endpoints.labels[managerLabel] == manager
  }

  /// The Endpoints to write; nil if those that there are are right.
  ///
  /// - Parameter pods: those of the Service's namespace.
  static func decide(_ service: ServiceView, pods: [PodView], current: Value?) -> Value? {
    // Only EndpointSlices have the second family.
    let isV6 = ServiceEndpoints.families(service)[0] == "IPv6"
    let publishesAll = service.object["spec"]["publishNotReadyAddresses"] == true
    var subsets: [EndpointSubset] = []
    var newest: Timestamp?
    for pod in ServiceEndpoints.candidates(service, pods)
    where publishesAll || !pod.isBeingDeleted {
      let addresses = ServiceEndpoints.addresses(of: pod).filter { IPAddress.isV6($0) == isV6 }
      guard let address = addresses.first else { continue }
      var ports = ServiceEndpoints.ports(service, pod)
      if ports.isEmpty, !service.ports.isEmpty { continue }
      for index in ports.indices where ports[index]["name"].isEmpty { ports[index].remove("name") }
      var entry: Value = ["ip": Value(address), "targetRef": ServiceEndpoints.target(pod)]
      if !pod.nodeName.isEmpty { entry["nodeName"] = Value(pod.nodeName) }
      if let name = ServiceEndpoints.hostname(service, pod) { entry["hostname"] = Value(name) }
      let changed = pod.condition("Ready")?["lastTransitionTime"].timestamp ?? pod.creationTime
      newest = [newest, changed].compactMap { $0 }.max()
      let index: Int
      if let known = subsets.firstIndex(where: { $0.ports == ports }) {
        index = known
      } else {
        subsets.append(EndpointSubset(ports: ports))
        index = subsets.count - 1
      }
      if publishesAll || pod.isReady {
        subsets[index].ready.append(entry)
      } else {
        subsets[index].unready.append(entry)
      }
    }
    subsets = EndpointSubset.packed(subsets)
    let isTruncated: Bool = subsets.reduce(0) { $0 + $1.count } > capacity
    if isTruncated { subsets = EndpointSubset.truncated(subsets, to: capacity) }
    return object(service, subsets: subsets.map(\.value), isTruncated: isTruncated, changed: newest, current)
  }

  private static func object(
    _ service: ServiceView, subsets: [Value], isTruncated: Bool, changed: Timestamp?,
    _ current: Value?
  ) -> Value? {
    var labels: Value = ServiceEndpoints.labels(service)
    labels[managerLabel] = manager
    let note: Value = isTruncated ? "truncated" : .null
    // The manager's label alone is no reason to write, or an upgrade would rewrite all Endpoints at once.
    var present: Value = current?["metadata"]["labels"] ?? .null
    present.setDefault(managerLabel, to: manager)
    if let current, current["subsets"].elements == subsets, present == labels,
      AnyObjectView(current).annotations[overCapacityKey] == note
    {
      return nil
    }
    var object: Value =
      current ?? [
        "kind": "Endpoints", "apiVersion": "v1",
        "metadata": ["name": Value(service.name), "namespace": Value(service.namespace)],
      ]
    object["metadata"]["labels"] = labels
    object["metadata"]["annotations"][managedKey] = Value(
      changed ?? service.creationTime ?? .distantPast)
    object["metadata"]["annotations"][overCapacityKey] = note
    object["subsets"] = subsets.isEmpty ? .null : .array(subsets)
    return object
  }
}

/// Services whose Endpoints are still to go.
private final class DeletedServices: Sendable {
  private let keys = Mutex<Set<ObjectKey>>([])

  func note(_ key: ObjectKey) { keys.withLock { _ = $0.insert(key) } }
  func contains(_ key: ObjectKey) -> Bool { keys.withLock { $0.contains(key) } }
  func forget(_ key: ObjectKey) { keys.withLock { _ = $0.remove(key) } }
}
