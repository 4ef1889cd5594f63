import KubeAPI

/// Source: Kubernetes, "DaemonSet", "Perform a Rolling Update on a DaemonSet".
struct DaemonSetRules: WorkloadRules {
  let past: Past

  /// The node that a pod is pinned to; empty for other pods.
  static func node(of pod: PodView) -> String {
    pod.spec["affinity"]["nodeAffinity"][Placement.required]["nodeSelectorTerms"][0]["matchFields"][0]["values"][0]
      .string ?? ""
  }

  private func limit(_ name: String, _ spec: Value) -> Int { spec["updateStrategy"]["rollingUpdate"][name].int ?? 0 }

  private func neighbours(of pod: PodView, among pods: [PodView]) -> [PodView] {
    pods.filter { $0.isActive && $0.uid != pod.uid && Self.node(of: $0) == Self.node(of: pod) }
  }

  /// Whether a node took the template's pods in every state that the controller may have seen.
  private func needsPod(_ node: String, like pod: PodView, _ spec: Value) -> Bool {
    var model: Value = pod.object
    model["spec"]["nodeSelector"] = spec["template"]["spec"]["nodeSelector"]
    return !past.ever(node: node) { $0.map(Placement(pod: PodView(model)).suits) != true }
  }

  /// The active pods, grouped by node, for the nodes that need or have one. A node with a pod counts whatever its
  /// taints are: users rely on a bad update taking down at most `maxUnavailable` nodes.
  private func groups(like pod: PodView, _ spec: Value, _ pods: [PodView]) -> [[PodView]] {
    let active: [String: [PodView]] = Dictionary(grouping: pods.filter(\.isActive), by: Self.node)
    let empty: Int = past.state.all("Node").count { active[$0.name] == nil && needsPod($0.name, like: pod, spec) }
    return Array(active.values) + Array(repeating: [], count: empty)
  }

  /// A suitable node gets one pod. At most `maxSurge` nodes have an unready new pod beside an available old one.
  func allowsCreation(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool {
    guard pod.hasTemplate(of: spec), past.ever(node: Self.node(of: pod), { $0.map(Placement(pod: pod).suits) == true })
    else { return false }
    let others: [PodView] = neighbours(of: pod, among: pods)
    if others.isEmpty { return true }
    let surging: Int = groups(like: pod, spec, pods).count { group in
      group.contains { $0.hasTemplate(of: spec) && !$0.isReady }
        && group.contains { !$0.hasTemplate(of: spec) && !past.mayBeUnavailable($0, spec) }
    }
    let isServed: Bool = others.contains { !past.mayBeUnavailable($0, spec) }
    return !others.contains { $0.hasTemplate(of: spec) } && (isServed ? surging : 0) < limit("maxSurge", spec)
  }

  func allowsDeletion(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool {
    let isUnwanted: Bool = past.ever(node: Self.node(of: pod)) { node in
      guard let node else { return true }
      return !Placement.selects(spec["template"]["spec"], node)
        || node.taints.contains { $0["effect"] == "NoExecute" && !pod.tolerates($0) }
    }
    let (others, surges) = (neighbours(of: pod, among: pods), limit("maxSurge", spec) > 0)
    let isDouble: Bool = others.contains { !surges || $0.hasTemplate(of: spec) == pod.hasTemplate(of: spec) }
    if pod.isFinished || isUnwanted || isDouble { return true }
    guard spec["updateStrategy"]["type"] != "OnDelete", !pod.hasTemplate(of: spec) else { return false }
    if past.mayBeUnavailable(pod, spec) { return true }
    if surges {
      return others.contains { past.mayBeAvailable($0, spec) } || !needsPod(Self.node(of: pod), like: pod, spec)
    }
    let unserved: Int = groups(like: pod, spec, pods).count { !$0.contains { past.mayBeAvailable($0, spec) } }
    return unserved < limit("maxUnavailable", spec)
  }
}
