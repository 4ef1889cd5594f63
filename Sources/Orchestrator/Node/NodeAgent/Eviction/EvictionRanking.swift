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

    /// The pod-level request, which kubelet reports only for memory.
    fileprivate func podRequest(for signal: EvictionSignal) -> Quantity? {
      signal == .memory ? pod.object["spec"]["resources"]["requests"]["memory"].quantity : nil
    }

    /// The containers that use more than they requested.
    fileprivate func offenders(for signal: EvictionSignal) -> [(name: String, usage: String, request: Quantity)] {
      guard !["inodes", "pids"].contains(signal.resource) else { return [] }
      return (pod.initContainers + pod.containers).compactMap { container in
        let request: Quantity = container["resources"]["requests"][signal.resource].quantity ?? .zero
        guard let name = container["name"].string, let used = containers[name], used > request.value else { return nil }
        return (name, signal.text(used), request)
      }
    }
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
    if let request = candidate.podRequest(for: signal) {
      message +=
        "Pod \(candidate.pod.name) was using \(signal.text(candidate.usage)), request is \(request), "
        + "has larger consumption of memory. "
    }
    for (name, usage, request) in candidate.offenders(for: signal) {
      message +=
        "Container \(name) was using \(usage), request is \(request), has larger consumption of \(signal.resource). "
    }
    return message
  }

  /// The message's facts for programs, as annotations of the `Evicted` event.
  static func annotations(for candidate: Candidate, _ signal: EvictionSignal) -> [String: String] {
    let offenders = candidate.offenders(for: signal)
    var annotations: [String: String] = ["starved_resource": signal.resource]
    annotations["offending_containers"] = offenders.map(\.name).joined(separator: ",")
    annotations["offending_containers_usage"] = offenders.map(\.usage).joined(separator: ",")
    if candidate.podRequest(for: signal) != nil {
      annotations["offending_pod"] = candidate.pod.name
      annotations["offending_pod_usage"] = signal.text(candidate.usage)
    }
    return annotations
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
