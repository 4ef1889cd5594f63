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
    try await decide(service, endpoints: endpoints, slices: slices)
      .carryOut(key, slices, context, expectations)
  }

  /// What the mirroring slices of `endpoints` should become.
  static func decide(
    _ service: ServiceView, endpoints: Value, slices: [Value]
  ) -> EndpointSlices {
    let view = AnyObjectView(endpoints)
    let isSkipped =
      view.labels[skipLabel] == "true" || view.annotations[leaderKey] != .null
      || view.isBeingDeleted
    var groups: [EndpointSlices.Group] = []
    for subset in isSkipped ? [] : endpoints["subsets"].elements {
      let ports = subset["ports"].elements.map { port -> Value in
        var port = port
        port.setDefault("name", to: "")
        port.setDefault("protocol", to: "TCP")
        return port
      }
      var count = 0
      for (list, isReady) in [("addresses", true), ("notReadyAddresses", false)] {
        for address in subset[list].elements where count < addressesPerSubset {
          count += 1
          let text = address["ip"].string ?? ""
          var endpoint: Value = [
            "addresses": [Value(text)], "conditions": ["ready": Value(isReady)],
          ]
          for key in ["hostname", "nodeName", "targetRef"] where !address[key].isEmpty {
            endpoint[key] = address[key]
          }
          let type = IPAddress.isV6(text) ? "IPv6" : "IPv4"
          if let index = groups.firstIndex(where: { $0.ports == ports && $0.addressType == type }) {
            groups[index].endpoints.append(endpoint)
          } else {
            groups.append(
              EndpointSlices.Group(addressType: type, ports: ports, endpoints: [endpoint]))
          }
        }
      }
    }
    var annotations: Value = view.annotations.isNull ? [:] : view.annotations
    for key in ownAnnotations { annotations.remove(key) }
    return EndpointSlices.plan(
      groups, slices: slices,
      blank: EndpointSlices.blank(
        service, owner: endpoints, kind: "Endpoints", view.labels.isNull ? [:] : view.labels, manager,
        annotations: annotations))
  }
}
