import Devices
import KubeAPI

/// Whether a pod fits a node beside other pods. Pure.
extension PodAdmission {
  /// A resource of which the node has too little for a pod. CPU counts in thousandths.
  struct Shortage {
    var resource: String
    var requested: Int64
    var used: Int64
    var capacity: Int64

    var rejection: Rejection {
      Rejection(
        reason: "OutOf\(resource)",
        message: "Node didn't have enough resource: \(resource), requested: \(requested), used: \(used), "
          + "capacity: \(capacity)")
    }
  }

  private static let systemLabel: String = "kubernetes.io/os"

  /// Source: Kubernetes, the kubelet's general predicates; the first objection counts.
  ///
  /// - Parameter mayPreempt: whether to pass over shortages of resources, which preemption can relieve.
  static func rejection(
    of pod: PodView, by node: NodeView, beside others: [PodView], mayPreempt: Bool = false
  ) -> Rejection? {
    func failed(_ predicate: String, _ why: String) -> Rejection {
      Rejection(reason: predicate, message: "Predicate \(predicate) failed: \(why)")
    }
    if let system: String = pod.labels[systemLabel].string, system != "linux" {
      return Rejection(
        reason: "PodOSSelectorNodeLabelDoesNotMatch",
        message: "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label")
    }
    if let system = pod.object["spec"]["os"]["name"].string, system != "linux" {
      return Rejection(
        reason: "PodOSNotSupported", message: "Failed to admit pod as the OS field doesn't match node OS")
    }
    if !mayPreempt, let shortage = shortages(for: pod, on: node, beside: others).first { return shortage.rejection }
    // A user may have removed or changed the label, but the machine still runs Linux.
    var labelled: Value = node.object
    labelled["metadata"]["labels"][systemLabel] = "linux"
    if !NodeSelector.allows(NodeView(labelled), spec: pod.object["spec"]) {
      return failed("NodeAffinity", "node(s) didn't match Pod's node affinity/selector")
    }
    let ports = pod.hostPorts
    if !ports.isEmpty, others.contains(where: { PodView.isConflict(between: ports, and: $0.hostPorts) }) {
      return failed("NodePorts", "node(s) didn't have free ports for the requested pod ports")
    }
    if node.taints.contains(where: { $0["effect"] == "NoExecute" && !pod.tolerates($0) }) {
      return failed("TaintToleration", "node(s) had taints that the pod didn't tolerate")
    }
    return nil
  }

  /// Source: Kubernetes, "Resize CPU and Memory Resources assigned to Containers", "Pod resize status".
  static func resize(
    of pod: PodView, on node: NodeView, beside others: [PodView]
  ) -> PodLifecycle.ResizeVerdict {
    let (requests, allocatable) = (pod.requests, node.allocatable)
    for name in ["memory", "cpu"] {
      guard let capacity = allocatable.find(name), requests[name] > capacity else { continue }
      let (requested, most) =
        name == "cpu"
        ? (requests[name].milliValue, capacity.milliValue) : (requests[name].value, capacity.value)
      return .infeasible(
        "Node didn't have enough capacity: \(name), requested: \(requested), capacity: \(most)")
    }
    return shortages(for: pod, on: node, beside: others).first.map { .deferred($0.rejection.message) } ?? .granted
  }

  /// The shortages in the order in which a kubelet reports them. Resources that the node doesn't list are counted
  /// elsewhere, if at all.
  static func shortages(for pod: PodView, on node: NodeView, beside others: [PodView]) -> [Shortage] {
    let (requests, allocatable): (ResourceAmounts, ResourceAmounts) = (pod.requests, node.allocatable)
    var found: [Shortage] = []
    if let most = allocatable.find("pods")?.value, Int64(others.count) >= most {
      found.append(Shortage(resource: "pods", requested: 1, used: Int64(others.count), capacity: most))
    }
    if requests.amounts.isEmpty { return found }
    var used: ResourceAmounts = ResourceAmounts()
    for other in others { used.add(other.requests) }
    let native: [String] = ["cpu", "memory", "ephemeral-storage"]
    for name in native + requests.amounts.map(\.name).filter({ !native.contains($0) })
    where !requests[name].isZero && !pod.getsByClaim(name) {
      let listed: Quantity? = allocatable.find(name) ?? (name.hasPrefix("hugepages-") ? .zero : nil)
      guard let capacity = listed, used[name] + requests[name] > capacity else { continue }
      found.append(
        Shortage(
          resource: name, requested: requests.units(of: name), used: used.units(of: name),
          capacity: allocatable.units(of: name)))
    }
    return found
  }
}

extension ResourceAmounts {
  /// The amount as a whole number, which for CPU counts thousandths.
  func units(of name: String) -> Int64 { name == "cpu" ? self[name].milliValue : self[name].value }
}
