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
    let hinted: HintedServices = HintedServices()
    reconciler = Reconciler(name: "endpointslice", queue: queue, workers: 4, log: context.log) {
      try await Self.reconcile($0, context, queue, expectations, pace, hinted)
    }
    context.informer(.services).addHandler { queue.add(ObjectKey($0.object)) }
    context.followSlices(of: Self.manager) { queue.add($0, after: pace.shortPause(of: $0)) }
    context.followPodsOfServices(queue, pace)
    context.followNodesOfServices(queue)
    context.informer(.nodes).addHandler { for key in hinted.nodeChanged($0) { queue.add(key) } }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>, _ expectations: Expectations,
    _ pace: Pace, _ hinted: HintedServices
  ) async throws {
    // What belonged to a Service that is gone is collected as its dependents.
    guard let object = context.informer(.services).get(key) else {
      hinted.note([], of: key)
      return expectations.forget(key)
    }
    // The slices that are missing call again when they show; but nobody tells of one that a new list doesn't have.
    guard try await expectations.areMet(forSlicesOf: key, context) else {
      return queue.add(key, after: Expectations.patience)
    }
    let service = ServiceView(object)
    guard ServiceEndpoints.areFollowed(service) else { return }
    let slices = context.slices(of: key, manager)
    let nodes: Informer = context.informer(.nodes)
    let hints: ZoneHints? = ZoneHints.areWanted(by: service) ? hinted.hints(for: key, nodes: nodes.unordered) : nil
    let plan: EndpointSlices = pace.measure(key) {
      let pods: [PodView] = context.pods(in: key.namespace, matching: LabelSelector(labels: service.selector))
      return decide(service, pods: pods, slices: slices, hints: hints) { nodes.get(name: $0).map(NodeView.init) }
    }
    func warn(_ problem: String) {
      context.events.record(
        object, .warning, reason: "FailedToUpdateEndpointSlices",
        message: "Error updating Endpoint Slices for Service \(key): \(problem)")
    }
    do {
      try await plan.carryOut(key, slices, context, expectations)
    } catch let error as StatusError where ![404, 409].contains(error.code) {
      warn(error.message)
      throw error
    }
    if let omission: String = plan.omission { warn(omission) }
    for news in hinted.note(plan.hinting, of: key) {
      let kind: EventRecorder.Kind = news.refusal == nil ? .normal : .warning
      context.events.record(object, kind, reason: news.reason, message: news.message)
    }
  }

  /// What the slices of `service` should become.
  ///
  /// - Parameters:
  ///   - pods: those of its namespace.
  ///   - slices: those of it that this controller has made.
  ///   - hints: given if the Service asks for automatic hints.
  ///   - node: finds a Node by its name.
  static func decide(
    _ service: ServiceView, pods: [PodView], slices: [Value], hints: ZoneHints? = nil, node: (String) -> NodeView?
  ) -> EndpointSlices {
    let families = ServiceEndpoints.families(service)
    let labels: Value = ServiceEndpoints.labels(service)
    var groups: [EndpointSlices.Group] = []
    var omission: String?
    let distribution: String? = hints == nil ? service.object["spec"]["trafficDistribution"].string : nil
    for pod in ServiceEndpoints.candidates(service, pods) {
      let host: NodeView? = node(pod.nodeName)
      // Nobody reports on the pods of a deleted Node, so their readiness means nothing.
      if host == nil, !pod.nodeName.isEmpty, service.object["spec"]["publishNotReadyAddresses"] != true {
        omission = "skipping Pod \(pod.name) for Service \(service.key): Node \(pod.nodeName) Not Found"
        continue
      }
      let addresses = ServiceEndpoints.addresses(of: pod)
      // A pod with none of the named ports is listed too, because a headless Service's DNS records need no port.
      let ports = ServiceEndpoints.ports(service, pod)
      for type in families {
        guard let address = addresses.first(where: { IPAddress.isV6($0) == (type == "IPv6") }) else { continue }
        let endpoint = endpoint(service, pod, address, zone: host.flatMap(ZoneHints.zone), distribution)
        if let index = groups.firstIndex(where: { $0.addressType == type && $0.ports == ports }) {
          groups[index].endpoints.append(endpoint)
        } else {
          groups.append(EndpointSlices.Group(addressType: type, ports: ports, endpoints: [endpoint]))
        }
      }
    }
    let hinting: [ZoneHints.Outcome] = families.compactMap { hints?.apply(to: &groups, of: $0) }
    var plan: EndpointSlices = EndpointSlices.plan(
      groups, slices: slices,
      blank: EndpointSlices.blank(service, owner: service.object, kind: "Service", labels, manager),
      emptyTypes: families, isOwnerDeleted: service.isBeingDeleted)
    (plan.omission, plan.hinting) = (omission, hinting)
    if plan.create.isEmpty, plan.update.isEmpty { return plan }
    let trigger: Timestamp? = slices.isEmpty ? service.creationTime : triggerTime(of: plan, after: slices, pods)
    func stamped(_ slice: Value) -> Value {
      var (slice, annotations): (Value, Value) = (slice, slice["metadata"]["annotations"])
      annotations[EndpointsController.managedKey] = trigger.map { Value($0) } ?? .null
      slice["metadata"]["annotations"] = annotations.isEmpty ? .null : annotations
      return slice
    }
    (plan.create, plan.update) = (plan.create.map(stamped), plan.update.map(stamped))
    return plan
  }

  /// The earliest change of readiness that a plan publishes; kube-proxy measures its delay from then.
  private static func triggerTime(of plan: EndpointSlices, after slices: [Value], _ pods: [PodView]) -> Timestamp? {
    func serving(in slices: [Value]) -> Set<String> {
      let endpoints: [Value] = slices.flatMap { $0["endpoints"].elements }
      return Set(endpoints.filter { $0["conditions"]["serving"] == true }.compactMap { $0["targetRef"]["uid"].string })
    }
    let touched: [String] = plan.update.map { AnyObjectView($0).name } + plan.delete
    let changed: Set<String> = serving(in: plan.create + plan.update)
      .symmetricDifference(serving(in: slices.filter { touched.contains(AnyObjectView($0).name) }))
    return pods.filter { changed.contains($0.uid) }
      .compactMap { $0.condition("Ready")?["lastTransitionTime"].timestamp }.min()
  }

  private static func endpoint(
    _ service: ServiceView, _ pod: PodView, _ address: String, zone: String?, _ distribution: String?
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
      let distribution: String? = endpoint["conditions"]["ready"] == true ? distribution : nil
      if let zone {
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
