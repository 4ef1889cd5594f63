import KubeAPI
import KubeClient
import Primitives

/// Copies Endpoints that were written by hand, for Services without a selector, into EndpointSlices, which
/// are all that proxies read. Source: Kubernetes, "EndpointSlices", "EndpointSlice mirroring".
struct EndpointSliceMirroringController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  static let manager = "endpointslicemirroring-controller.k8s.io"
  private static let skipLabel = "endpointslice.kubernetes.io/skip-mirror"
  private static let leaderKey = "control-plane.alpha.kubernetes.io/leader"
  /// Annotations that speak of the Endpoints alone; others are copied.
  private static let ownAnnotations = [
    "kubectl.kubernetes.io/last-applied-configuration", "endpoints.kubernetes.io/last-change-trigger-time",
  ]
  /// Addresses of one subset that are copied. Source: `--mirroring-max-endpoints-per-subset`.
  private static let addressesPerSubset = 1000

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let expectations = Expectations()
    reconciler = Reconciler(
      name: "endpointslice-mirroring", queue: queue, workers: 2, log: context.log
    ) { try await Self.reconcile($0, context, queue, expectations) }
    context.informer(.services).addHandler { queue.add(ObjectKey($0.object)) }
    context.informer(.endpoints).addHandler { queue.add(ObjectKey($0.object)) }
    context.followSlices(of: Self.manager) { queue.add($0) }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>, _ expectations: Expectations
  ) async throws {
    guard try await expectations.areMet(forSlicesOf: key, context) else {
      return queue.add(key, after: Expectations.patience)
    }
    let slices = context.slices(of: key, manager)
    let service = context.informer(.services).get(key).map(ServiceView.init)
    let endpoints = context.informer(.endpoints).get(key)
    guard let service, let endpoints, service.selector.isEmpty else {
      // Nothing to mirror any more; most Services have no such slices at all.
      try await EndpointSlices(delete: slices.map { AnyObjectView($0).name })
        .carryOut(key, slices, context, expectations)
      return
    }
    let plan: EndpointSlices = decide(service, endpoints: endpoints, slices: slices)
    if let message: String = plan.omission {
      context.events.record(endpoints, .warning, reason: "TooManyAddressesToMirror", message: message)
    }
    try await plan.carryOut(key, slices, context, expectations)
  }

  /// What the mirroring slices of `endpoints` should become.
  static func decide(
    _ service: ServiceView, endpoints: Value, slices: [Value]
  ) -> EndpointSlices {
    let view = AnyObjectView(endpoints)
    let isSkipped: Bool = view.labels[skipLabel] == "true" || view.annotations[leaderKey] != .null
    var groups: [EndpointSlices.Group] = []
    let given: [EndpointSubset] = isSkipped ? [] : endpoints["subsets"].elements.map(normalized)
    let omitted: Int = given.reduce(0) { $0 + max(0, $1.count - addressesPerSubset) }
    for subset in EndpointSubset.packed(given.flatMap { EndpointSubset.truncated([$0], to: addressesPerSubset) }) {
      let all: [Value] =
        subset.ready.map { endpoint($0, isReady: true) } + subset.unready.map { endpoint($0, isReady: false) }
      for type in ["IPv4", "IPv6"] {
        let own: [Value] = all.filter { IPAddress.isV6($0["addresses"][0].string ?? "") == (type == "IPv6") }
        groups.append(EndpointSlices.Group(addressType: type, ports: subset.ports, endpoints: own))
      }
    }
    var annotations: Value = view.annotations.isNull ? [:] : view.annotations
    for key in ownAnnotations { annotations.remove(key) }
    var plan: EndpointSlices = EndpointSlices.plan(
      groups, slices: slices,
      blank: EndpointSlices.blank(
        service, owner: endpoints, kind: "Endpoints", view.labels.isNull ? [:] : view.labels, manager,
        annotations: annotations),
      capacity: addressesPerSubset, isOwnerDeleted: view.isBeingDeleted)
    if omitted > 0 {
      plan.omission = """
        A max of \(addressesPerSubset) addresses can be mirrored to EndpointSlices per Endpoints subset. \
        \(omitted) addresses were skipped
        """
    }
    return plan
  }

  /// A subset with its ports and addresses spelled as in a slice.
  private static func normalized(_ subset: Value) -> EndpointSubset {
    func addresses(_ list: String) -> [Value] {
      var result: [Value] = []
      for var address in subset[list].elements {
        guard let text: String = address["ip"].string.flatMap(ServiceEndpoints.canonical) else { continue }
        address["ip"] = Value(text)
        result.append(address)
      }
      return result
    }
    var ports: [Value] = subset["ports"].elements
    for index in ports.indices {
      ports[index].setDefault("name", to: "")
      ports[index].setDefault("protocol", to: "TCP")
    }
    return EndpointSubset(ports: ports, ready: addresses("addresses"), unready: addresses("notReadyAddresses"))
  }

  private static func endpoint(_ address: Value, isReady: Bool) -> Value {
    var endpoint: Value = ["addresses": [address["ip"]], "conditions": ["ready": Value(isReady)]]
    for key in ["hostname", "nodeName", "targetRef"] where !address[key].isEmpty { endpoint[key] = address[key] }
    return endpoint
  }
}
