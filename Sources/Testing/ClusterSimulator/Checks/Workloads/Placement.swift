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
    return affinity["podAntiAffinity"][Self.required].elements.allSatisfy { matching($0, on: node).isEmpty }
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
      return suits(NodeView(node.object)) && victims.reduce(state.freeMemory(on: node)) { $0 + $1.memory } >= pod.memory
        && fits(on: node.name, of: nodes.map(\.name), beside: state.pods, countsUnbound: false)
    }
  }

  /// The pod may be preempted only for a pending pod of higher priority that needs its memory.
  func allowsPreemption(_ past: Past) -> Bool {
    pod.memory > 0
      && past.ever("Pod") {
        PodView($0.object).memory > 0
      } holds: { objects in
        let pods: [PodView] = objects.map { PodView($0.object) }.filter { !$0.isFinished }
        let demand: Int64 = pods.filter { ["", pod.nodeName].contains($0.nodeName) }.reduce(0) { $0 + $1.memory }
        return pods.contains { $0.nodeName.isEmpty && $0.mayPreempt(pod) } && demand > SimulatedNode.memoryBytes
      }
  }
}

extension PodView {
  fileprivate var memory: Int64 { requests["memory"].value }

  fileprivate func mayPreempt(_ other: PodView) -> Bool {
    priority > other.priority && spec["preemptionPolicy"] != "Never"
  }
}
