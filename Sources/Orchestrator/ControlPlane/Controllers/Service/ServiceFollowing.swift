import KubeAPI
import KubeClient

/// What controllers of Endpoints and EndpointSlices follow.
extension ControllerContext {
  /// Changes of pods that come within this time of each other are written together.
  private static let batchTime = Duration.milliseconds(50)

  /// Queues the Services that a change of a pod concerns.
  func followPodsOfServices(_ queue: WorkQueue<ObjectKey>, _ pace: Pace) {
    informer(.services).indexSelectors { service in
      ServiceView(service).selector.isEmpty ? .nothing : LabelSelector(labels: ServiceView(service).selector)
    }
    informer(.pods).addHandler { [self] change in
      for key in affectedServices(by: change) {
        queue.add(key, after: max(Self.batchTime, pace.pause(of: key, afterPod: change)))
      }
    }
  }

  /// Hands over the key of the Service whenever one of the slices that `manager` keeps for it changes.
  func followSlices(of manager: String, _ enqueue: @escaping @Sendable (ObjectKey) -> Void) {
    informer(.endpointSlices).addHandler { change in
      // A slice whose labels change may leave a Service, which then needs a new one.
      for slice in change.versions.map(AnyObjectView.init)
      where slice.labels[EndpointSlices.managerLabel].string == manager {
        guard let name = slice.labels[EndpointSlices.serviceLabel].string else { continue }
        enqueue(ObjectKey(namespace: slice.namespace, name: name))
      }
    }
  }

  /// Queues the Services with pods on a node that has appeared or changed its zone.
  func followNodesOfServices(_ queue: WorkQueue<ObjectKey>) {
    informer(.nodes).addHandler { [self] change in
      let zones: [String?] = change.versions.map { ZoneHints.zone(of: NodeView($0)) }
      guard !change.isDeletion, zones.count == 1 || zones[0] != zones[1] else { return }
      for pod in informer(.pods).unordered(index: Self.byNode, NodeView(change.object).name) {
        for key in affectedServices(by: .added(pod)) { queue.add(key, after: Self.batchTime) }
      }
    }
  }

  /// The slices that `manager` keeps for a Service.
  func slices(of service: ObjectKey, _ manager: String) -> [Value] {
    informer(.endpointSlices).list(index: Self.byService, service.description)
      .filter { AnyObjectView($0).labels[EndpointSlices.managerLabel].string == manager }
  }

  private func affectedServices(by change: Informer.Change) -> [ObjectKey] {
    if case .updated(let old, let new) = change, !Self.isRelevant(old, new) { return [] }
    return change.versions.filter { !ServiceEndpoints.addresses(of: PodView($0)).isEmpty }
      .flatMap(informer(.services).unordered(selecting:)).map(ObjectKey.init)
  }

  /// Whether an endpoint could look different.
  private static func isRelevant(_ old: Value, _ new: Value) -> Bool {
    let (before, after) = (PodView(old), PodView(new))
    return before.isReady != after.isReady || before.labels != after.labels
      || before.isBeingDeleted != after.isBeingDeleted || before.isFinished != after.isFinished
      || before.nodeName != after.nodeName
      || old["status"]["podIP"] != new["status"]["podIP"] || old["status"]["podIPs"] != new["status"]["podIPs"]
  }
}
