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

  /// The active pods, grouped by node, for the nodes that needed a pod in every state the controller may have seen.
  private func groups(like pod: PodView, _ spec: Value, _ pods: [PodView]) -> [[PodView]] {
    var model: Value = pod.object
    model["spec"]["nodeSelector"] = spec["template"]["spec"]["nodeSelector"]
    return past.state.all("Node").map(\.name)
      .filter { name in !past.ever(node: name) { $0.map(Placement(pod: PodView(model)).suits) != true } }
      .map { name in pods.filter { $0.isActive && Self.node(of: $0) == name } }
  }

  /// A suitable node gets one pod. At most `maxSurge` nodes have a second one that is not yet available.
  func allowsCreation(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool {
    guard pod.hasTemplate(of: spec), past.ever(node: Self.node(of: pod), { $0.map(Placement(pod: pod).suits) == true })
    else { return false }
    let others: [PodView] = neighbours(of: pod, among: pods)
    if others.isEmpty { return true }
    let surging: Int = groups(like: pod, spec, pods).count { group in
      group.contains { $0.hasTemplate(of: spec) && !$0.isReady }
        && group.contains { !$0.hasTemplate(of: spec) && !past.mayBeUnavailable($0, spec) }
    }
    return !others.contains { $0.hasTemplate(of: spec) } && surging < limit("maxSurge", spec)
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
    if surges { return others.contains { past.mayBeAvailable($0, spec) } }
    let unserved: Int = groups(like: pod, spec, pods).count { !$0.contains { past.mayBeAvailable($0, spec) } }
    return unserved < limit("maxUnavailable", spec)
  }
}
