import KubeAPI

/// What the node has promised a pod: its own `resources`, and those of each container.
///
/// That is what the pod asks for, until somebody resizes it and the node has yet to agree.
struct PodAllocation: Sendable, Equatable {
  /// By container name.
  private(set) var containers: [String: Value] = [:]
  /// `spec.resources`; empty for a pod without.
  var podLevel: Value

  /// What a pod asks for.
  ///
  /// - Parameter held: what containers got already, by name; it counts more.
  init(askedBy pod: Value, held: [String: Value] = [:]) {
    podLevel = pod["spec"].find("resources") ?? [:]
    for container in pod["spec"]["containers"].elements + pod["spec"]["initContainers"].elements {
      guard let name = container["name"].string else { continue }
      containers[name] = held[name] ?? container.find("resources") ?? .object([:])
    }
  }

  /// What the API tells of a pod's allocation; where it doesn't, what the pod asks for.
  init(reportedBy pod: Value) {
    self.init(askedBy: pod)
    let status = pod["status"]
    if !podLevel.isEmpty, let requests: Value = status.find("allocatedResources") { podLevel["requests"] = requests }
    for container in status["containerStatuses"].elements + status["initContainerStatuses"].elements {
      guard let name = container["name"].string, let requests = container.find("allocatedResources") else { continue }
      containers[name]?["requests"] = requests
    }
  }

  /// The pod as if it asked for this.
  func applied(to pod: Value) -> Value {
    var pod = pod
    pod["spec"]["resources"] = podLevel.isEmpty ? .null : podLevel
    for list in ["containers", "initContainers"] {
      for (index, container) in pod["spec"][list].elements.enumerated() {
        if let own = containers[container["name"].string ?? ""] { pod["spec"][list][index]["resources"] = own }
      }
    }
    return pod
  }
}
