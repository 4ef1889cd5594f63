import KubeAPI

/// What a node's conditions, taints and labels should be.
struct NodeHealthPlan: Equatable {
  /// The whole status to write; nil if it is right.
  var status: Value?
  /// All taints to write; nil if they are right.
  var taints: Value?
  /// Whether these taints are what makes the node's pods leave.
  var startsEviction = false
  /// The deprecated labels to set from their stable successors, since old manifests select by them.
  var labels: Value = [:]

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
    var node: NodeView = node
    if isSilent, node.condition("Ready")?["status"] != "Unknown" {
      node = lost(node, now: now)
      plan.status = node.object["status"]
    }
    plan.taint(node, eviction, now: now)
    for key in ["kubernetes.io/os", "kubernetes.io/arch"]
    where node.labels.has(key) && node.labels["beta." + key] != node.labels[key] {
      plan.labels["beta." + key] = node.labels[key]
    }
    return plan
  }

  /// The node with all conditions of its kubelet unknown.
  private static func lost(_ node: NodeView, now: Timestamp) -> NodeView {
    var object: Value = node.object
    for type in ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"] {
      let known: Value? = node.condition(type)
      if known?["status"] == "Unknown" { continue }
      let heartbeat: Value = known?["lastHeartbeatTime"] ?? object["metadata"]["creationTimestamp"]
      object.setCondition(
        type, status: "Unknown", reason: known == nil ? "NodeStatusNeverUpdated" : "NodeStatusUnknown",
        message: known == nil ? "Kubelet never posted node status." : "Kubelet stopped posting node status.", now: now,
        extra: ["lastHeartbeatTime": heartbeat])
    }
    return NodeView(object)
  }

  /// Whether a taint evicts pods because their node is not ready or unreachable.
  static func isEvictionTaint(_ taint: Value) -> Bool {
    taint["effect"] == "NoExecute" && [notReadyKey, unreachableKey].contains(taint["key"].string)
  }

  private mutating func taint(_ node: NodeView, _ eviction: Eviction, now: Timestamp) {
    var due: [Value] = []
    func add(_ key: String, _ effect: Value, since time: Timestamp? = nil) {
      due.append(["key": Value(key), "effect": effect, "timeAdded": Value(time ?? now)])
    }
    if let ready = node.condition("Ready")?["status"], ready != "True" {
      let key: String = ready == "False" ? Self.notReadyKey : Self.unreachableKey
      let current: Value? = node.taints.first(where: Self.isEvictionTaint)
      add(key, "NoSchedule")
      startsEviction = eviction == .now && current == nil
      // The time carries over between the two keys, or a node that alternates would keep its pods for ever.
      if eviction == .now || eviction == .later && current != nil {
        add(key, "NoExecute", since: current?["timeAdded"].timestamp)
      }
    }
    for (condition, key) in Self.pressures where node.condition(condition)?["status"] == "True" {
      add(key, "NoSchedule")
    }
    if node.isUnschedulable { add(Self.unschedulableKey, "NoSchedule") }
    func has(_ taints: [Value], _ taint: Value) -> Bool {
      taints.contains { $0["key"] == taint["key"] && $0["effect"] == taint["effect"] }
    }
    // A taint with one of these keys and another effect is a user's.
    let keys: [String?] = [Self.notReadyKey, Self.unreachableKey, Self.unschedulableKey] + Self.pressures.map(\.1)
    let kept: [Value] = node.taints.filter { taint in
      let isOwn: Bool =
        taint["effect"] == "NoSchedule" ? keys.contains(taint["key"].string) : Self.isEvictionTaint(taint)
      return !isOwn || has(due, taint)
    }
    let wanted: [Value] = kept + due.filter { !has(kept, $0) }
    if wanted != node.taints { taints = .array(wanted) }
  }
}
