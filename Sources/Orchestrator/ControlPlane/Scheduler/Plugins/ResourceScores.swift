import KubeAPI

/// The two scores for CPU and memory, 0...100. They round as Kubernetes does, because one point can decide.
extension NodeUsage {
  /// The mean percentage that stays free with the pod.
  ///
  /// - Parameter request: the pod's `scoredRequests`.
  func freeShare(with request: ComputeResources) -> Int64 {
    func percent(_ used: Int64, _ total: Int64) -> Int64 { used < total ? (total - used) * 100 / total : 0 }
    let used: ComputeResources = requested + unstated + request
    let sum: Int64 = percent(used.cpu, allocatable.cpu) + percent(used.memory, allocatable.memory)
    return allocatable.cpu > 0 && allocatable.memory > 0 ? sum / 2 : sum
  }

  /// How evenly CPU and memory are requested with the pod: 100 for equal shares, 50 for all of one and none of the other.
  func balance(with request: ComputeResources) -> Int64 {
    guard allocatable.cpu > 0, allocatable.memory > 0 else { return 100 }
    func share(_ used: Int64, _ total: Int64) -> Double { min(Double(max(used, 0)) / Double(total), 1) }
    let used: ComputeResources = requested + request
    return Int64((1 - abs(share(used.cpu, allocatable.cpu) - share(used.memory, allocatable.memory)) / 2) * 100)
  }

  /// 75 if the pod leaves the balance as it is, and more if the pod evens it out.
  func balanceImprovement(by request: ComputeResources) -> Int64 {
    (150 + balance(with: request) - balance(with: .zero)) / 2
  }
}

/// For `freeShare`, a container that states no request counts as a small one. Otherwise the emptiest node would attract
/// all such pods. A request of zero is a stated one.
extension PodView {
  private static let defaultRequests: ComputeResources = ComputeResources(cpu: 100, memory: 200 << 20)

  /// The containers' requests with defaults, and the overhead. As in Kubernetes, pod-level requests count in this score
  /// only once the pod is placed.
  ///
  /// - Parameter stated: the pod's `heldRequests`, which spare most pods a second sum.
  func scoredRequests(stated: ComputeResources) -> ComputeResources {
    let defaults: ComputeResources = Self.defaultRequests
    if initContainers.isEmpty, !object["spec"].has("resources") {
      return containers.reduce(stated) { sum, container in
        let own: Value = container["resources"]["requests"]
        return sum
          + ComputeResources(cpu: own.has("cpu") ? 0 : defaults.cpu, memory: own.has("memory") ? 0 : defaults.memory)
      }
    }
    var spec: Value = ["overhead": object["spec"]["overhead"]]
    for list in ["containers", "initContainers"] {
      for var container in object["spec"][list].elements {
        container["resources"]["requests"].setDefault("cpu", to: Value("\(defaults.cpu)m"))
        container["resources"]["requests"].setDefault("memory", to: Value("\(defaults.memory)"))
        spec[list].append(container)
      }
    }
    return ComputeResources(requested: PodView(["spec": spec, "status": object["status"]]).heldRequests)
  }

  /// What the defaults add to a placed pod. With pod-level requests, they apply only to a resource that nothing names.
  func unstatedRequests(beyond held: ResourceAmounts) -> ComputeResources {
    let stated: ComputeResources = ComputeResources(requested: held)
    let added: ComputeResources = scoredRequests(stated: stated) - stated
    if object["spec"]["resources"]["requests"].isEmpty { return added }
    return ComputeResources(
      cpu: held.find("cpu") == nil ? added.cpu : 0, memory: held.find("memory") == nil ? added.memory : 0)
  }
}
