import KubeAPI

/// How good a node is for a pod, under the name that Kubernetes' plugin has: 0...100, times a weight.
///
/// Preferences are normalized over the feasible nodes: the worst gets 0, the best 100 (spreading has a scale of its
/// own), and a preference that rates all nodes the same is ignored. Weights are Kubernetes' defaults.
enum ScorePlugin: String, CaseIterable, Sendable {
  case taintToleration = "TaintToleration"
  case nodeAffinity = "NodeAffinity"
  case podTopologySpread = "PodTopologySpread"
  case interPodAffinity = "InterPodAffinity"
  case dynamicResources = "DynamicResources"
  case nodeResourcesFit = "NodeResourcesFit"
  case balancedAllocation = "NodeResourcesBalancedAllocation"

  var weight: Int64 {
    switch self {
    case .taintToleration: 3
    case .nodeAffinity, .podTopologySpread, .interPodAffinity, .dynamicResources: 2
    case .nodeResourcesFit, .balancedAllocation: 1
    }
  }

  /// The weighted score of each of the given feasible nodes; nil if the plugin doesn't apply to this pod.
  func scores(of slots: [NodeSlot], in cycle: CycleState) -> [Int64]? {
    switch self {
    case .taintToleration:
      guard slots.contains(where: { cycle.usages[$0].hasPreferNoScheduleTaints }) else { return nil }
      return normalized(
        slots.map { -Int64(cycle.node($0).preferNoScheduleTaints.count { !cycle.pod.view.tolerates($0) }) })
    case .nodeAffinity:
      guard !cycle.pod.preferences.isEmpty else { return nil }
      return normalized(
        slots.map { slot in
          cycle.pod.preferences.reduce(0) { sum, term in
            NodeSelector.matches(term: term["preference"], cycle.object(slot))
              ? sum + (term["weight"].integer ?? 0) : sum
          }
        })
    case .podTopologySpread: return cycle.spread.scores(of: slots)?.map { weight * $0 }
    case .interPodAffinity: return cycle.podAffinity.scores ? normalized(slots.map(cycle.podAffinity.weight)) : nil
    case .dynamicResources:
      guard let devices: DynamicResources = cycle.devices else { return nil }
      return normalized(slots.map { -Int64((try? devices.rank(on: cycle.node($0)).get()) ?? 0) })
    case .nodeResourcesFit: return slots.map { Utilization(cycle.usages[$0], with: cycle.pod.compute).free }
    case .balancedAllocation: return slots.map { Utilization(cycle.usages[$0], with: cycle.pod.compute).balance }
    }
  }

  private func normalized(_ raw: [Int64]) -> [Int64]? {
    guard let low = raw.min(), let high = raw.max(), high > low else { return nil }
    return raw.map { weight * (($0 - low) * 100 / (high - low)) }
  }

  /// How full a node is with the pod.
  private struct Utilization {
    /// The percentage in use; nil if the node has no allocatable amount of the resource.
    private let cpu: Int64?
    private let memory: Int64?

    init(_ node: NodeUsage, with request: ComputeResources) {
      func percent(_ used: Int64, of total: Int64) -> Int64? { total > 0 ? min(used * 100 / total, 100) : nil }
      cpu = percent(node.requested.cpu + request.cpu, of: node.allocatable.cpu)
      memory = percent(node.requested.memory + request.memory, of: node.allocatable.memory)
    }

    /// The part of CPU and memory that stays free.
    var free: Int64 {
      switch (cpu, memory) {
      case (let cpu?, let memory?): (200 - cpu - memory) / 2
      case (let one?, nil), (nil, let one?): 100 - one
      case (nil, nil): 0
      }
    }

    /// How evenly CPU and memory are used.
    var balance: Int64 {
      guard let cpu, let memory else { return 100 }
      return 100 - abs(cpu - memory) / 2
    }
  }
}
