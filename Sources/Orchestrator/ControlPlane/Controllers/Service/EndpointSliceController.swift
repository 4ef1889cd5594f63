import KubeAPI
import KubeClient
import Primitives

/// Writes down which pods serve each Service: what proxies read.
struct EndpointSliceController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  static let manager = "endpointslice-controller.k8s.io"

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let expectations = Expectations()
    let pace: Pace = Pace()
    reconciler = Reconciler(name: "endpointslice", queue: queue, workers: 4, log: context.log) {
      try await Self.reconcile($0, context, queue, expectations, pace)
    }
    context.informer(.services).addHandler { queue.add(ObjectKey($0.object)) }
    context.followSlices(of: Self.manager) { queue.add($0, after: pace.shortPause(of: $0)) }
    context.followPodsOfServices(queue, pace)
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>, _ expectations: Expectations,
    _ pace: Pace
  ) async throws {
    // What belonged to a Service that is gone is collected as its dependents.
    guard let object = context.informer(.services).get(key) else { return expectations.forget(key) }
    // The slices that are missing call again when they show; but nobody tells of one that a new list doesn't have.
    guard try await expectations.areMet(forSlicesOf: key, context) else {
      return queue.add(key, after: Expectations.patience)
    }
    let service = ServiceView(object)
    guard ServiceEndpoints.areFollowed(service) else { return }
    let slices = context.slices(of: key, manager)
    let plan: EndpointSlices = pace.measure(key) {
      let pods: [PodView] = context.pods(in: key.namespace, matching: LabelSelector(labels: service.selector))
      return decide(service, pods: pods, slices: slices) { node in
        context.informer(.nodes).get(name: node).map(NodeView.init)?.labels["topology.kubernetes.io/zone"].string
      }
    }
    try await plan.carryOut(key, slices, context, expectations)
  }

  /// What the slices of `service` should become.
  ///
  /// - Parameters:
  ///   - pods: those of its namespace.
  ///   - slices: those of it that this controller has made.
  ///   - zone: the zone of a node, by its name.
  static func decide(
    _ service: ServiceView, pods: [PodView], slices: [Value], zone: (String) -> String?
  ) -> EndpointSlices {
    let families = ServiceEndpoints.families(service)
    let labels: Value = ServiceEndpoints.labels(service)
    var groups: [EndpointSlices.Group] = []
    for pod in ServiceEndpoints.candidates(service, pods) {
      let addresses = ServiceEndpoints.addresses(of: pod)
      let ports = ServiceEndpoints.ports(service, pod)
      if ports.isEmpty, !service.ports.isEmpty { continue }
      for type in families {
        guard let address = addresses.first(where: { IPAddress.isV6($0) == (type == "IPv6") }) else { continue }
        let endpoint = endpoint(service, pod, address, zone)
        if let index = groups.firstIndex(where: { $0.addressType == type && $0.ports == ports }) {
          groups[index].endpoints.append(endpoint)
        } else {
          groups.append(EndpointSlices.Group(addressType: type, ports: ports, endpoints: [endpoint]))
        }
      }
    }
    return EndpointSlices.plan(
      groups, slices: slices,
      blank: EndpointSlices.blank(service, owner: service.object, kind: "Service", labels, manager),
      emptyTypes: families)
  }

  private static func endpoint(
    _ service: ServiceView, _ pod: PodView, _ address: String, _ zone: (String) -> String?
  ) -> Value {
    let publishesAll = service.object["spec"]["publishNotReadyAddresses"] == true
    let isTerminating = pod.isBeingDeleted
    var endpoint: Value = [
      "addresses": [Value(address)],
      "conditions": [
        "ready": Value(publishesAll || pod.isReady && !isTerminating),
        "serving": Value(pod.isReady), "terminating": Value(isTerminating),
      ],
      "targetRef": ServiceEndpoints.target(pod),
    ]
    if let hostname = ServiceEndpoints.hostname(service, pod) {
      endpoint["hostname"] = Value(hostname)
    }
    if !pod.nodeName.isEmpty {
      endpoint["nodeName"] = Value(pod.nodeName)
      let distribution = service.object["spec"]["trafficDistribution"].string
      if let zone = zone(pod.nodeName) {
        endpoint["zone"] = Value(zone)
        // Proxies of this zone are to take it before others.
        if ["PreferClose", "PreferSameZone", "PreferSameNode"].contains(distribution) {
          endpoint["hints"]["forZones"] = [["name": Value(zone)]]
        }
      }
      if distribution == "PreferSameNode" { endpoint["hints"]["forNodes"] = [["name": Value(pod.nodeName)]] }
    }
    return endpoint
  }
}

extension EndpointSlices {
  /// Writes it all. New slices go first: no moment is without the endpoints that move.
  func carryOut(
    _ key: ObjectKey, _ slices: [Value], _ context: ControllerContext, _ expectations: Expectations
  ) async throws {
    for slice in create {
      do {
        try await expectations.create(slice, .endpointSlices, for: key, context.client)
      } catch let error as StatusError where error.code == 404 || error.isTerminating {
        return
      }
    }
    for slice in update { try await context.client.update(.endpointSlices, slice) }
    for slice in slices where delete.contains(AnyObjectView(slice).name) {
      try await context.client.delete(.endpointSlices, unchanged: slice)
    }
  }
}

extension Expectations {
  /// Whether the cache shows the slices that were made last: else a second set would be made.
  func areMet(forSlicesOf service: ObjectKey, _ context: ControllerContext) async throws -> Bool {
    try await areMet(
      service, in: context.informer(.endpointSlices), selector: "kubernetes.io/service-name=\(service.name)",
      context.client)
  }
}

extension StatusError {
  /// The namespace is on its way out and takes nothing new.
  var isTerminating: Bool {
    code == 403 && details?.causes.contains { $0.reason == "NamespaceTerminating" } == true
  }
}
