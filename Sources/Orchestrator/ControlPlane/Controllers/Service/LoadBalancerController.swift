import HostEnvironment
import IngressRules
import KubeAPI
import KubeClient
import Synchronization

/// Writes what `LoadBalancerPlan` decides. Services compete for ports, so all are judged at once, under one key.
struct LoadBalancerController: Sendable {
  /// What one round leaves for the next.
  private final class History: Sendable {
    /// By uid, the spec of each Service that the first round found, until its `externalIPs` are judged.
    let inherited: Mutex<[String: Value]?> = Mutex(nil)
    /// The Ingress's open ports, and when they last changed or this controller first looked.
    let ingress: Mutex<(ports: Set<String>?, since: MonotonicTime)> = Mutex((nil, .now))
    /// The last `LoadBalancerPlan.shadowedNodePorts`, which have their events.
    let shadowed: Mutex<[String: String]> = Mutex([:])
  }

  private let reconciler: Reconciler<Int>

  /// The delay that batches node changes: thousands of nodes may join at once, and each plan reads all nodes.
  private static let nodeBatching = Duration.milliseconds(250)
  /// How long waiting Services go on waiting once the Ingress has closed a port. Replacing the only Ingress closes
  /// the ports for a moment, and a Service that got one then would keep it.
  private static let ingressGrace: Duration = .seconds(30)
  private static let concerned: String = "load balancers and node ports"

  init(_ context: ControllerContext, _ settings: LoadBalancerSettings) {
    let queue = WorkQueue<Int>()
    let services = context.informer(.services)
    let history = History()
    reconciler = Reconciler(name: "load-balancers", queue: queue, workers: 1, log: context.log) { _ in
      try await Self.reconcile(context, Self.plan(context, settings, history, queue), history)
    }
    services.addIndex(Self.concerned) { LoadBalancerPlan.concerns($0) ? [""] : [] }
    services.addHandler { if $0.versions.contains(where: LoadBalancerPlan.concerns) { queue.add(0) } }
    context.informer(.nodes).addHandler { change in
      if case .updated(let old, let new) = change,
        NodeView(old).clientAddresses == NodeView(new).clientAddresses, NodeView(old).labels == NodeView(new).labels,
        old["metadata"]["annotations"] == new["metadata"]["annotations"], old["spec"] == new["spec"],
        VirtualIP.of(NodeView(old)) == VirtualIP.of(NodeView(new)),
        old["status"]["addresses"] == new["status"]["addresses"],
        old["status"]["daemonEndpoints"] == new["status"]["daemonEndpoints"]
      {
        return
      }
      queue.add(0, after: Self.nodeBatching)
    }
    context.informer(.ingresses).addHandler { change in
      if case .updated(let old, let new) = change, IngressView(old).className == IngressView(new).className { return }
      queue.add(0, after: Self.nodeBatching)
    }
    context.informer(.ingressClasses).addHandler { change in
      let yields: Set<[String]> = Set(change.versions.map { IngressClasses([$0]).yieldsPortsTo })
      if yields.count > 1 || IngressClasses.affectsIngresses(change.versions) { queue.add(0, after: Self.nodeBatching) }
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

  private static func plan(
    _ context: ControllerContext, _ settings: LoadBalancerSettings, _ history: History, _ queue: WorkQueue<Int>
  ) -> LoadBalancerPlan {
    let services = context.informer(.services).list(index: concerned, "")
    let external = services.filter(ExternalIPPlan.concerns).map { AnyObjectView($0) }
    let inherited: [String: Value] = history.inherited.withLock { inherited in
      var specs: [String: Value] = [:]
      for service in external where service.condition(ExternalIPPlan.conditionType) == nil {
        let spec = service.object["spec"]
        if inherited == nil || inherited?[service.uid] == spec { specs[service.uid] = spec }
      }
      inherited = specs
      return specs
    }
    let needsNodes = !external.isEmpty || services.contains { $0["spec"]["type"] == "LoadBalancer" }
    let classes = IngressClasses(context.informer(.ingressClasses).list())
    let hasIngress = needsNodes && context.informer(.ingresses).unordered().contains { classes.serves(IngressView($0)) }
    let nodes: [Value] = needsNodes ? context.informer(.nodes).list() : []
    let open: Set<String> = hasIngress ? ReservedPorts.ingressPorts(of: nodes) : []
    let graceLeft: Duration = history.ingress.withLock { last in
      if last.ports != open { last = (open, .now) }
      return ingressGrace - (MonotonicTime.now - last.since)
    }
    // No event marks the end of the grace period.
    if needsNodes, graceLeft > .zero { queue.add(0, after: graceLeft) }
    return LoadBalancerPlan(
      services: external.isEmpty ? services : context.informer(.services).list(), nodes: nodes,
      slices: { context.informer(.endpointSlices).unordered(index: ControllerContext.byService, $0) },
      pods: { context.informer(.pods).list(index: ControllerContext.byHostPort, $0) },
      classes: hasIngress ? classes : nil, ingressMayReturn: graceLeft > .zero,
      wasServed: { inherited[$0.uid] == $0.object["spec"] }, settings: settings, now: .now)
  }

  private static func reconcile(_ context: ControllerContext, _ plan: LoadBalancerPlan, _ history: History) async throws
  {
    let reported = history.shadowed.withLock { exchange(&$0, with: plan.shadowedNodePorts) }
    for service in context.informer(.services).unordered(index: concerned, "") {
      let key = AnyObjectView(service).key
      guard let cause = plan.shadowedNodePorts[key], cause != reported[key] else { continue }
      context.events.record(service, .warning, reason: "NodePortInUse", message: "\(cause): choose another nodePort")
    }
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
      if let refusal = change.externalRefusal {
        context.events.record(change.service, .warning, reason: "ExternalIPRefused", message: "Not served: \(refusal)")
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
