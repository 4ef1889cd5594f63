import KubeAPI

/// How good a place is, under the name that Kubernetes' plugin has: 0...100, times a weight.
///
/// Wishes are compared over the nodes that would do: the worst gets 0, the best 100 (being spread has a scale of its own),
/// and a wish that tells no two nodes apart counts for nothing. Weights are Kubernetes' defaults.
enum Score: String, CaseIterable, Sendable {
  case taintToleration = "TaintToleration"
  case nodeAffinity = "NodeAffinity"
  case podTopologySpread = "PodTopologySpread"
  case interPodAffinity = "InterPodAffinity"
  case nodeResourcesFit = "NodeResourcesFit"
  case balancedAllocation = "NodeResourcesBalancedAllocation"

  var weight: Int64 {
    switch self {
    case .taintToleration: 3
    case .nodeAffinity, .podTopologySpread, .interPodAffinity: 2
    case .nodeResourcesFit, .balancedAllocation: 1
    }
  }

  /// What each node gets, weighted; nil where the score says nothing about this pod.
  ///
  /// - Parameter loads: of each of the nodes.
  func points(
    _ nodes: [ClusterSnapshot.Node], _ loads: [Load], _ demands: PodDemands, _ rules: PlacementRules
  ) -> [Int64]? {
    switch self {
    case .taintToleration:
      guard nodes.contains(where: { !$0.preferNoScheduleTaints.isEmpty }) else { return nil }
      return compared(
        nodes.map { node in
          -Int64(node.preferNoScheduleTaints.count { !demands.pod.tolerates($0) })
        })
    case .nodeAffinity:
      guard !demands.preferences.isEmpty else { return nil }
      return compared(
        nodes.map { node in
          demands.preferences.reduce(0) { sum, term in
            NodeSelector.matches(term: term["preference"], node.object)
              ? sum + (term["weight"].integer ?? 0) : sum
          }
        })
    case .podTopologySpread:
      guard rules.hasPreferredSpread else { return nil }
      return rules.spreadPoints(nodes.map(\.object))?.map { weight * $0 }
    case .interPodAffinity:
      guard rules.hasPreferredPodAffinity else { return nil }
      return compared(nodes.map { rules.affinity($0.object) })
    case .nodeResourcesFit: return loads.map(\.free)
    case .balancedAllocation: return loads.map(\.balance)
    }
  }

  private func compared(_ raw: [Int64]) -> [Int64]? {
    guard let low = raw.min(), let high = raw.max(), high > low else { return nil }
    return raw.map { weight * (($0 - low) * 100 / (high - low)) }
  }

  /// How full a node is with the pod.
  struct Load {
    /// Percent in use; nil where the node has none.
    private let cpu: Int64?
    private let memory: Int64?

    init(_ node: ClusterSnapshot.Node, _ requests: ResourceAmounts) {
      func percent(_ name: String) -> Int64? {
        let total = node.allocatable[name].nanoUnits
        guard total > 0 else { return nil }
        let used = (node.requested[name] + requests[name]).nanoUnits
        return Int64(clamping: min(used / max(total / 100, 1), 100))
      }
      cpu = percent("cpu")
      memory = percent("memory")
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
