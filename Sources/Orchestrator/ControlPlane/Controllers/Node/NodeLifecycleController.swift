import HostEnvironment
import KubeAPI
import KubeClient
import Primitives
import Synchronization

/// Notices nodes that fell silent, says so in their conditions, and keeps new pods away from them.
///
/// A node lets itself be heard by renewing its Lease, or by saying anew in its status how it is. What counts is when
/// *this* process last saw either change, so that clocks of nodes needn't agree with ours.
/// Source: Kubernetes, "Nodes", "Heartbeats".
struct NodeLifecycleController: Sendable {
  private let context: ControllerContext
  private let reconciler: Reconciler<ObjectKey>
  private let queue: WorkQueue<ObjectKey>
  private let heard: Heartbeats

  init(_ context: ControllerContext) {
    self.context = context
    let queue = WorkQueue<ObjectKey>()
    self.queue = queue
    let heard = Heartbeats(context.observed)
    self.heard = heard
    let pace = EvictionPace()
    reconciler = Reconciler(name: "node", queue: queue, workers: 2, log: context.log) { key in
      try await Self.reconcile(key, context, heard, pace)
    }
    context.informer(.nodes).addHandler { change in
      if case .updated(let old, let new) = change, Self.isHeartbeat(from: old, to: new) {
        heard.note(AnyObjectView(new).name)
      }
      queue.add(ObjectKey(change.object))
      let name = AnyObjectView(change.object).name
      func tell(_ reason: String, _ what: String) {
        context.events.record(change.object, .normal, reason: reason, message: "Node \(name) event: \(what)")
      }
      switch change {
      case .added: tell("RegisteredNode", "Registered Node \(name) in Controller")
      case .deleted: tell("RemovingNode", "Removing Node \(name) from Controller")
      case .updated: break
      }
    }
    context.informer(.leases).addHandler { change in
      let lease = AnyObjectView(change.object)
      if case .deleted = change { return }
      if lease.namespace == Self.leaseNamespace { heard.note(lease.name) }
    }
  }

  func run() async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await reconciler.run() }
      group.addTask {
        while !Task.isCancelled {
          // Time changes nothing for a node that is ready and heard of.
          let due = context.informer(.nodes).unordered().map(NodeView.init).filter {
            !$0.isReady || heard.silence(of: $0.name) > context.monitoring.gracePeriod
          }
          for key in due.map({ ObjectKey($0.object) }).sorted() { queue.add(key) }
          try? await Task.pause(for: context.monitoring.period)
        }
      }
    }
  }

  /// Whether a node itself has written its status. What this controller writes leaves the time of the last sign of life
  /// as it is.
  static func isHeartbeat(from old: Value, to new: Value) -> Bool {
    let (before, after) = (NodeView(old).condition("Ready"), NodeView(new).condition("Ready"))
    return after?["lastHeartbeatTime"].string != nil
      && after?["lastHeartbeatTime"].string != before?["lastHeartbeatTime"].string
  }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ heard: Heartbeats, _ pace: EvictionPace
  ) async throws {
    guard let object = context.informer(.nodes).get(key) else {
      heard.forget(key.name)
      return try await removeLease(of: key.name, context)
    }
    let node = NodeView(object)
    let monitoring = context.monitoring
    let patience =
      node.condition("Ready") == nil ? monitoring.startupGracePeriod : monitoring.gracePeriod
    let isSilent = heard.silence(of: key.name) > patience
    // Pods of a node that is well stay anyway, and to tell the rate all nodes are looked at.
    let rate: Double? = node.isReady && !isSilent ? 0 : evictionRate(context)
    func decide(_ eviction: NodeHealthPlan.Eviction) -> NodeHealthPlan {
      .decide(node, isSilent: isSilent, eviction: eviction, now: .now)
    }
    var plan = decide(rate == nil ? .never : .now)
    // One after the other: should they come back, those that waited have lost nothing.
    if plan.startsEviction, !pace.takeTurn(rate: rate ?? 0, now: .now) { plan = decide(.later) }
    var version: Value = object["metadata"]["resourceVersion"]
    if let status = plan.status {
      var updated = object
      updated["status"] = status
      version = try await context.client.update(.nodes, updated, subresource: "status")["metadata"]["resourceVersion"]
      context.events.record(
        object, .normal, reason: "NodeNotReady",
        message: "Node \(key.name) status is now: NodeNotReady")
    }
    if let taints = plan.taints {
      try await context.client.patch(
        .nodes, name: key.name, .merge, ["metadata": ["resourceVersion": version], "spec": ["taints": taints]])
    }
    if NodeView(object).condition("Ready")?["status"] == "Unknown" {
      try await markPodsUnready(key.name, context)
    }
  }

  private static let leaseNamespace = "kube-node-lease"

  /// A node's lease goes with the node. Not every node makes itself the owner of its own.
  private static func removeLease(of node: String, _ context: ControllerContext) async throws {
    guard let lease = context.informer(.leases).get(namespace: leaseNamespace, name: node),
      // The garbage collector takes one that has an owner. Kubernetes' role for this controller may delete none.
      AnyObjectView(lease).ownerReferences.isEmpty
    else { return }
    do {
      try await context.client.delete(.leases, unchanged: lease)
    } catch let error as StatusError where error.code == 403 {}
  }

  private static func evictionRate(_ context: ControllerContext) -> Double? {
    let nodes = context.informer(.nodes).unordered().map(NodeView.init)
    let ready = nodes.count(where: \.isReady)
    return context.monitoring.evictionRate(ready: ready, notReady: nodes.count - ready)
  }

  /// Pods of a node that isn't heard of serve nobody, as far as anybody knows.
  private static func markPodsUnready(
    _ node: String, _ context: ControllerContext
  ) async throws {
    for pod in context.informer(.pods).list(index: ControllerContext.byNode, node).map(PodView.init)
    where pod.isReady {
      do {
        let condition: Value = ["type": "Ready", "status": "False", "lastTransitionTime": Value(Timestamp.now)]
        try await context.client.patchStatus(of: pod, ["conditions": [condition]])
        context.events.record(
          pod.object, .warning, reason: "NodeNotReady", message: "Node is not ready")
      } catch let error as StatusError where error.isObjectOutdated {}
    }
  }
}

/// When each node was last heard of.
private final class Heartbeats: Sendable {
  private let clock: ObservedClock
  private let last = Mutex<[String: Duration]>([:])

  init(_ clock: ObservedClock) { self.clock = clock }

  func note(_ node: String) { last.withLock { $0[node] = clock.elapsed() } }

  /// A node that was never heard of is given the whole time from now on.
  func silence(of node: String) -> Duration {
    last.withLock { last in
      guard let heard = last[node] else {
        last[node] = clock.elapsed()
        return .zero
      }
      return clock.elapsed() - heard
    }
  }

  func forget(_ node: String) { _ = last.withLock { $0.removeValue(forKey: node) } }
}

/// What a node's conditions and taints should be.
struct NodeHealthPlan: Equatable {
  /// The whole status to write; nil if it is right.
  var status: Value?
  /// All taints to write; nil if they are right.
  var taints: Value?
  /// Whether these taints are what makes the node's pods leave.
  var startsEviction = false

  /// Whether the pods of a node in trouble are to leave, once their tolerations end.
  enum Eviction {
    case now
    /// Others have their turn first; who leaves already, goes on.
    case later
    case never
  }

  static let notReadyKey = "node.kubernetes.io/not-ready"
  static let unreachableKey = "node.kubernetes.io/unreachable"
  static let unschedulableKey = "node.kubernetes.io/unschedulable"
  /// Conditions of a node that keep new pods away. Source: Kubernetes, "Taint Nodes by Condition".
  private static let pressures = [
    ("MemoryPressure", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "node.kubernetes.io/disk-pressure"),
    ("PIDPressure", "node.kubernetes.io/pid-pressure"),
    ("NetworkUnavailable", "node.kubernetes.io/network-unavailable"),
  ]

  /// - Parameters:
  ///   - isSilent: whether it hasn't been heard of for too long.
  static func decide(
    _ node: NodeView, isSilent: Bool, eviction: Eviction = .now, now: Timestamp
  ) -> NodeHealthPlan {
    var plan = NodeHealthPlan()
    // A node that has just come is not ready, rather than lost.
    var ready = node.condition("Ready")?["status"].string ?? "False"
    if isSilent, ready != "Unknown" {
      var object = node.object
      for type in ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"] {
        let known = node.condition(type)
        let heartbeat = known?["lastHeartbeatTime"] ?? nil
        object.setCondition(
          type, status: "Unknown",
          reason: known == nil ? "NodeStatusNeverUpdated" : "NodeStatusUnknown",
          message: known == nil
            ? "Kubelet never posted node status." : "Kubelet stopped posting node status.",
          now: now,
          extra: heartbeat.isNull ? nil : ["lastHeartbeatTime": heartbeat])
      }
      plan.status = object["status"]
      ready = "Unknown"
    }
    let key: String? =
      switch ready {
      case "True": nil
      case "False": notReadyKey
      default: unreachableKey
      }
    var due: [(key: String, effect: String)] = []
    if let key {
      due.append((key, "NoSchedule"))
      let isLeft = node.taints.contains {
        [notReadyKey, unreachableKey].contains($0["key"].string) && $0["effect"] == "NoExecute"
      }
      plan.startsEviction = eviction == .now && !isLeft
      if eviction == .now || eviction == .later && isLeft { due.append((key, "NoExecute")) }
    }
    for (condition, key) in Self.pressures where node.condition(condition)?["status"] == "True" {
      due.append((key, "NoSchedule"))
    }
    if node.isUnschedulable { due.append((unschedulableKey, "NoSchedule")) }
    let own = [notReadyKey, unreachableKey, unschedulableKey] + Self.pressures.map(\.1)
    var wanted = node.taints.filter { !own.contains($0["key"].string ?? "") }
    for taint in due {
      wanted.append(
        node.taints.first {
          $0["key"].string == taint.key && $0["effect"].string == taint.effect
        }
          ?? ["key": Value(taint.key), "effect": Value(taint.effect), "timeAdded": Value(now)])
    }
    if wanted != node.taints { plan.taints = .array(wanted) }
    return plan
  }
}
