import KubeAPI

/// Decides which pod is evicted first under pressure, and which new pods the node still admits. Pure.
///
/// Source: Kubernetes, "Node-pressure Eviction", pod selection for kubelet eviction.
enum EvictionRanking {
  /// A running pod, and its usage of the scarce resource.
  struct Candidate: Sendable {
    var pod: PodView
    var usage: Int64
    /// The usage by container name, for the containers whose usage is known.
    var containers: [String: Int64] = [:]
  }

  /// Static pods and those of the classes `system-cluster-critical` and `system-node-critical` are never evicted.
  static func isCritical(_ pod: PodView) -> Bool { pod.priority >= 2_000_000_000 || isStatic(pod) }

  /// Whether a pod of the API is the mirror of a static pod.
  static func isStatic(_ pod: PodView) -> Bool { pod.annotations.has(StaticManifest.mirrorAnnotation) }

  /// Sorts pods into eviction order. Pods that use more than they requested come first; ties are broken by priority,
  /// and then by the excess usage. Inodes and PIDs can't be requested, so for these signals priority comes first.
  static func rank(_ candidates: [Candidate], for signal: EvictionSignal) -> [Candidate] {
    func key(_ candidate: Candidate) -> (Int, Int64, Int64, String) {
      let requested = max(0, candidate.pod.requests[signal.resource].value)
      let isModest = !["inodes", "pids"].contains(signal.resource) && candidate.usage <= requested
      return (isModest ? 1 : 0, candidate.pod.priority, requested - candidate.usage, candidate.pod.uid)
    }
    return candidates.filter { !isCritical($0.pod) }.map { (key($0), $0) }.sorted { $0.0 < $1.0 }.map { $0.1 }
  }

  /// Why the pod had to go, in kubelet's words.
  static func message(for candidate: Candidate, _ shortage: PressureTracker.Shortage) -> String {
    let signal = shortage.signal
    var message =
      "The node was low on resource: \(signal.resource). Threshold quantity: \(signal.text(shortage.threshold)), "
      + "available: \(signal.text(shortage.available)). "
    guard !["inodes", "pids"].contains(signal.resource) else { return message }
    if signal == .memory, let request = candidate.pod.object["spec"]["resources"]["requests"]["memory"].quantity {
      message +=
        "Pod \(candidate.pod.name) was using \(signal.text(candidate.usage)), request is \(request), "
        + "has larger consumption of memory. "
    }
    for container in candidate.pod.initContainers + candidate.pod.containers {
      let request = container["resources"]["requests"][signal.resource].quantity ?? .zero
      guard let name = container["name"].string, let used = candidate.containers[name], used > request.value else {
        continue
      }
      message +=
        "Container \(name) was using \(signal.text(used)), request is \(request), "
        + "has larger consumption of \(signal.resource). "
    }
    return message
  }

  /// Why a node with these conditions doesn't take a new pod; nil if it does.
  static func rejection(of pod: PodView, under conditions: Set<Pressure>) -> PodAdmission.Rejection? {
    if conditions.isEmpty || isCritical(pod) { return nil }
    if conditions == [.memory] {
      let taint: Value = ["key": "node.kubernetes.io/memory-pressure", "effect": "NoSchedule"]
      if pod.qosClass != .bestEffort || pod.tolerates(taint) { return nil }
    }
    let names = Pressure.allCases.filter(conditions.contains).map(\.rawValue).joined(separator: " ")
    return PodAdmission.Rejection(reason: "Evicted", message: "The node had condition: [\(names)]. ")
  }
}
