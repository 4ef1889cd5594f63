import KubeAPI

/// Where a pod may run, for the constraints that simulated users write.
/// Source: Kubernetes, "Assigning Pods to Nodes", "Pod Topology Spread Constraints", "Pod Priority and Preemption".
struct Placement {
  static let required: String = "requiredDuringSchedulingIgnoredDuringExecution"

  let pod: PodView

  static func selects(_ spec: Value, _ node: NodeView) -> Bool {
    spec["nodeSelector"].members.allSatisfy { node.labels[$0.key] == $0.value }
  }

  /// Whether the node's labels, taints and cordon allow the pod.
  func suits(_ node: NodeView) -> Bool {
    Self.selects(pod.spec, node) && node.taints.allSatisfy { $0["effect"] == "PreferNoSchedule" || pod.tolerates($0) }
      && (!node.isUnschedulable || pod.tolerates(["key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"]))
  }

  /// Whether affinity, anti-affinity and topology spread allow the pod on the node.
  ///
  /// - Parameter countsUnbound: whether an unbound pod may already have a node, whose binding is on its way.
  private func fits(on node: String, of nodes: [String], beside pods: [PodView], countsUnbound: Bool) -> Bool {
    func matching(_ term: Value, on node: String) -> [PodView] {
      pods.filter {
        $0.uid != pod.uid && $0.namespace == pod.namespace && $0.nodeName == node && !$0.isFinished
          && $0.labels["app"] == term["labelSelector"]["matchLabels"]["app"] && (countsUnbound || !node.isEmpty)
      }
    }
    let affinity: Value = pod.spec["affinity"]
    return !pods.contains { $0.nodeName == node && !$0.isFinished && $0.clashes(with: pod) }
      && affinity["podAffinity"][Self.required].elements.allSatisfy {
        !(matching($0, on: node) + matching($0, on: "")).isEmpty
      }
      && pod.spec["topologySpreadConstraints"].elements.allSatisfy { term in
        func count(_ node: String) -> Int { matching(term, on: node).count(where: \.isActive) }
        return nodes.allSatisfy { count(node) - count($0) - count("") < term["maxSkew"].int ?? 0 }
      }
  }

  func allowsBinding(_ past: Past) -> Bool {
    var past: Past = past
    // As in Kubernetes, the node is chosen before the volumes are made, and is not judged again.
    if !pod.claims.isEmpty { past.decisionTime = past.state.history(of: pod.uid)[0].time }
    guard ["", pod.nodeName].contains(DaemonSetRules.node(of: pod)),
      past.ever(node: pod.nodeName, { $0.map(suits) == true })
    else { return false }
    let nodes: [String] = past.state.all("Node").filter { past.state.history(of: $0.uid)[0].time < past.start }.map(
      \.name)
    return past.ever("Pod") {
      $0.namespace == pod.namespace
    } holds: {
      fits(on: pod.nodeName, of: nodes, beside: $0.map { PodView($0.object) }, countsUnbound: true)
    }
  }

  /// Whether a cluster at rest has a node for the pod, if need be by preemption.
  func hasNode(in state: ClusterState) -> Bool {
    let nodes: [AnyObjectView] = state.all("Node")
    // A DaemonSet's pod can run on one node only, also after it was orphaned.
    return nodes.filter { ["", $0.name].contains(DaemonSetRules.node(of: pod)) }.contains { node in
      let victims: [PodView] = state.pods.filter { $0.nodeName == node.name && $0.isActive && pod.mayPreempt($0) }
      let others: [PodView] = state.pods.filter { !(pod.clashes(with: $0) && pod.mayPreempt($0)) }
      return suits(NodeView(node.object)) && victims.reduce(state.freeMemory(on: node)) { $0 + $1.memory } >= pod.memory
        && fits(on: node.name, of: nodes.map(\.name), beside: others, countsUnbound: false)
    }
  }

  /// The pod may be preempted only for a pending pod of higher priority that is nominated for its node, can't run
  /// beside it, and fits no other node as it is.
  func allowsPreemption(_ past: Past) -> Bool {
    past.ever("Pod") {
      PodView($0.object).memory > 0 || $0.app == pod.app || $0.spec.has("priorityClassName")
    } holds: { objects in
      let pods: [PodView] = objects.map { PodView($0.object) }.filter { !$0.isFinished }
      return pods.contains { $0.nodeName.isEmpty && $0.mayPreempt(pod) && isInTheWay(of: $0, among: pods, past) }
    }
  }

  private func isInTheWay(of preemptor: PodView, among pods: [PodView], _ past: Past) -> Bool {
    func isTaken(_ node: String) -> Bool {
      let present: [PodView] = pods.filter { ["", node].contains($0.nodeName) }
      return present.contains(where: preemptor.clashes)
        || preemptor.memory > 0 && present.reduce(0) { $0 + $1.memory } > SimulatedNode.memoryBytes
    }
    let nominations: [String] = past.versions(of: preemptor.uid).compactMap { $0.status["nominatedNodeName"].string }
    guard nominations.contains(where: { ["", $0].contains(pod.nodeName) && isTaken($0) }),
      preemptor.clashes(with: pod) ? !isLatecomer(for: preemptor, past) : pod.memory > 0 && preemptor.memory > 0
    else { return false }
    return past.state.all("Node").map(\.name).allSatisfy { name in
      isTaken(name) || past.ever(node: name) { $0.map(Placement(pod: preemptor).suits) != true }
    }
  }

  /// Whether the pod's node was promised to the preemptor before the pod was created. Preempting such pods never ends,
  /// because each victim has a successor.
  private func isLatecomer(for preemptor: PodView, _ past: Past) -> Bool {
    let promise: Write? = past.state.history(of: preemptor.uid).reversed()
      .prefix { $0.object.status["nominatedNodeName"].string == pod.nodeName }.last
    return past.isExact && promise.map { $0.revision < past.state.history(of: pod.uid)[0].revision } == true
  }
}

extension PodView {
  fileprivate var memory: Int64 { requests["memory"].value }

  /// Whether the required anti-affinity of either pod selects the other.
  fileprivate func clashes(with other: PodView) -> Bool {
    func avoids(_ pod: PodView, _ target: PodView) -> Bool {
      pod.spec["affinity"]["podAntiAffinity"][Placement.required].elements.contains {
        $0["labelSelector"]["matchLabels"]["app"] == target.labels["app"]
      }
    }
    return uid != other.uid && namespace == other.namespace && (avoids(self, other) || avoids(other, self))
  }

  fileprivate func mayPreempt(_ other: PodView) -> Bool {
    priority > other.priority && spec["preemptionPolicy"] != "Never"
  }
}
