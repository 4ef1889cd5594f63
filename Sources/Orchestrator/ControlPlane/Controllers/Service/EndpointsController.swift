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
      if let current, deleted.contains(key) || AnyObjectView(current).annotations[managedKey] != nil,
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
    } catch let error as StatusError where error.isTerminating {}
  }

  /// Marks Endpoints that follow a selector.
  static let managedKey = "endpoints.kubernetes.io/last-change-trigger-time"

  /// The Endpoints to write; nil if those that there are are right.
  ///
  /// - Parameter pods: those of the Service's namespace.
  static func decide(_ service: ServiceView, pods: [PodView], current: Value?) -> Value? {
    // Only EndpointSlices have the second family.
    let isV6 = ServiceEndpoints.families(service)[0] == "IPv6"
    let publishesAll = service.object["spec"]["publishNotReadyAddresses"] == true
    var subsets: [(ports: [Value], ready: [Value], unready: [Value])] = []
    var count = 0
    var newest: Timestamp?
    for pod in ServiceEndpoints.candidates(service, pods)
    where publishesAll || !pod.isBeingDeleted {
      let addresses = ServiceEndpoints.addresses(of: pod).filter { IPAddress.isV6($0) == isV6 }
      guard let address = addresses.first else { continue }
      var ports = ServiceEndpoints.ports(service, pod)
      if ports.isEmpty, !service.ports.isEmpty { continue }
      for index in ports.indices where ports[index]["name"].isEmpty { ports[index].remove("name") }
      count += 1
      if count > capacity { continue }
      var entry: Value = ["ip": Value(address), "targetRef": ServiceEndpoints.target(pod)]
      if !pod.nodeName.isEmpty { entry["nodeName"] = Value(pod.nodeName) }
      if let name = ServiceEndpoints.hostname(service, pod) { entry["hostname"] = Value(name) }
      let changed = pod.condition("Ready")?["lastTransitionTime"].timestamp ?? pod.creationTime
      newest = [newest, changed].compactMap { $0 }.max()
      let index: Int
      if let known = subsets.firstIndex(where: { $0.ports == ports }) {
        index = known
      } else {
        subsets.append((ports, [], []))
        index = subsets.count - 1
      }
      if publishesAll || pod.isReady {
        subsets[index].ready.append(entry)
      } else {
        subsets[index].unready.append(entry)
      }
    }
    let value: [Value] = subsets.map { subset in
      var result: Value = [:]
      for (name, addresses) in [
        ("addresses", subset.ready), ("notReadyAddresses", subset.unready),
      ] where !addresses.isEmpty {
        result[name] = .array(
          addresses.sorted { ($0["ip"].string ?? "") < ($1["ip"].string ?? "") })
      }
      if !subset.ports.isEmpty { result["ports"] = .array(subset.ports) }
      return result
    }
    return object(
      service, subsets: value, isTruncated: count > capacity, changed: newest, current)
  }

  private static func object(
    _ service: ServiceView, subsets: [Value], isTruncated: Bool, changed: Timestamp?,
    _ current: Value?
  ) -> Value? {
    let labels: Value = ServiceEndpoints.labels(service)
    let note: Value = isTruncated ? "truncated" : .null
    if let current, current["subsets"].elements == subsets,
      AnyObjectView(current).labels == (labels.isEmpty ? .null : labels),
      AnyObjectView(current).annotations[overCapacityKey] == note
    {
      return nil
    }
    var object: Value =
      current ?? [
        "kind": "Endpoints", "apiVersion": "v1",
        "metadata": ["name": Value(service.name), "namespace": Value(service.namespace)],
      ]
    object["metadata"]["labels"] = labels.isEmpty ? .null : labels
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
