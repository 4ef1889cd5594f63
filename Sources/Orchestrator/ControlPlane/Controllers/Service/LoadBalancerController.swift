import KubeAPI
import KubeClient

/// Writes what `LoadBalancerPlan` decides. Services compete for ports, so all are judged at once, under one key.
struct LoadBalancerController: Sendable {
  private let reconciler: Reconciler<Int>

  /// The delay that batches node changes: thousands of nodes may join at once, and each plan reads all nodes.
  private static let nodeBatching = Duration.milliseconds(250)
  private static let concerned: String = "load balancers and node ports"

  init(_ context: ControllerContext, _ settings: LoadBalancerSettings) {
    let queue = WorkQueue<Int>()
    let services = context.informer(.services)
    reconciler = Reconciler(name: "load-balancers", queue: queue, workers: 1, log: context.log) { _ in
      try await Self.reconcile(context, settings)
    }
    services.addIndex(Self.concerned) { LoadBalancerPlan.concerns($0) ? [""] : [] }
    services.addHandler { if $0.versions.contains(where: LoadBalancerPlan.concerns) { queue.add(0) } }
    context.informer(.nodes).addHandler { change in
      if case .updated(let old, let new) = change,
        LoadBalancerPlan.addresses(of: NodeView(old)) == LoadBalancerPlan.addresses(of: NodeView(new))
      {
        return
      }
      queue.add(0, after: Self.nodeBatching)
    }
    context.informer(.pods).addHandler { if $0.movesHostPort { queue.add(0, after: Self.nodeBatching) } }
    context.informer(.endpointSlices).addHandler { change in
      let slice = AnyObjectView(change.object)
      let service = services.get(
        namespace: slice.namespace, name: slice.labels[EndpointSlices.serviceLabel].string ?? "")
      if service?["spec"]["externalTrafficPolicy"] == "Local" { queue.add(0) }
    }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(_ context: ControllerContext, _ settings: LoadBalancerSettings) async throws {
    let services = context.informer(.services).list(index: concerned, "")
    let hasBalancers = services.contains { $0["spec"]["type"] == "LoadBalancer" }
    let plan = LoadBalancerPlan(
      services: services, nodes: hasBalancers ? context.informer(.nodes).list() : [],
      slices: { context.informer(.endpointSlices).unordered(index: ControllerContext.byService, $0) },
      pods: { context.informer(.pods).list(index: ControllerContext.byHostPort, $0) }, settings: settings, now: .now)
    // One Service that can't be written must not hold up the others.
    var failure: (any Error)?
    for change in plan.changes {
      do {
        try await context.client.update(.services, change.service, subresource: "status")
      } catch {
        failure = error
        continue
      }
      if change.isNewlyServed {
        context.events.record(change.service, .normal, reason: "EnsuredLoadBalancer", message: "Ensured load balancer")
      }
      if let refusal = change.refusal {
        context.events.record(
          change.service, .warning, reason: "SyncLoadBalancerFailed", message: "Error syncing load balancer: \(refusal)"
        )
      }
      for (port, pod) in change.takers {
        context.events.record(
          pod, .warning, reason: "LoadBalancerPortTaken",
          message: "This pod's hostPort takes \(port) on its node from Service \(ObjectKey(change.service))")
      }
    }
    if let failure { throw failure }
  }
}
