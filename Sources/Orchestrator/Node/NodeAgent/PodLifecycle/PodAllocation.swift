import KubeAPI

/// What the node has promised a pod's containers: the `resources` of each.
///
/// That is what the pod asks for, until somebody resizes it and the node has yet to agree. Init containers that end
/// are left out: they can't be resized.
struct PodAllocation: Sendable, Equatable {
  /// By container name.
  private(set) var containers: [String: Value] = [:]

  /// What a pod asks for.
  ///
  /// - Parameter held: what containers got already, by name; it counts more.
  init(askedBy pod: Value, held: [String: Value] = [:]) {
    let sidecars = pod["spec"]["initContainers"].elements.filter { $0["restartPolicy"] == "Always" }
    for container in pod["spec"]["containers"].elements + sidecars {
      guard let name = container["name"].string else { continue }
      containers[name] = held[name] ?? container.find("resources") ?? .object([:])
    }
  }

  /// What the API tells of a pod's allocation; where it doesn't, what the pod asks for.
  init(reportedBy pod: Value) {
    self.init(askedBy: pod)
    let status = pod["status"]
    for container in status["containerStatuses"].elements + status["initContainerStatuses"].elements {
      guard let name = container["name"].string, let requests = container.find("allocatedResources") else { continue }
      containers[name]?["requests"] = requests
    }
  }

  /// The pod as if it asked for this.
  func applied(to pod: Value) -> Value {
    var pod = pod
    for list in ["containers", "initContainers"] {
      for (index, container) in pod["spec"][list].elements.enumerated() {
        if let own = containers[container["name"].string ?? ""] { pod["spec"][list][index]["resources"] = own }
      }
    }
    return pod
  }
}
