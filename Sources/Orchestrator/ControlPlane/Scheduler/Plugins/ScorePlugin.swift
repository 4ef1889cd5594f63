import KubeAPI

/// How good a node is for a pod, under the name that Kubernetes' plugin has: 0...100, times a weight.
///
/// Preferences are normalized over the feasible nodes, each in Kubernetes' way, and a preference that rates all nodes
/// the same is ignored. Weights are Kubernetes' defaults. Nominated pods count in no score.
enum ScorePlugin: String, CaseIterable, Sendable {
  case taintToleration = "TaintToleration"
  case nodeAffinity = "NodeAffinity"
  case podTopologySpread = "PodTopologySpread"
  case interPodAffinity = "InterPodAffinity"
  case dynamicResources = "DynamicResources"
  case nodeResourcesFit = "NodeResourcesFit"
  case volumeBinding = "VolumeBinding"
  case balancedAllocation = "NodeResourcesBalancedAllocation"
  case imageLocality = "ImageLocality"

  var weight: Int64 {
    switch self {
    case .taintToleration: 3
    case .nodeAffinity, .podTopologySpread, .interPodAffinity, .dynamicResources: 2
    case .nodeResourcesFit, .volumeBinding, .balancedAllocation, .imageLocality: 1
    }
  }

  /// The weighted score of each of the given feasible nodes; nil if the plugin doesn't apply to this pod.
  func scores(of slots: [NodeSlot], in cycle: CycleState, _ snapshot: ClusterSnapshot) -> [Int64]? {
    switch self {
    case .taintToleration:
      guard slots.contains(where: { cycle.usages[$0].hasPreferNoScheduleTaints }) else { return nil }
      return normalized(
        slots.map { Int64(snapshot.infos[$0].preferNoScheduleTaints.count { !cycle.pod.view.tolerates($0) }) })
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
      guard let devices: DynamicResources = cycle.devices, snapshot.version.has(.draPrioritizedListScoring) else {
        return nil
      }
      return normalized(slots.map { devices.score(of: snapshot.infos[$0]) })
    case .nodeResourcesFit:
      let request: ComputeResources = cycle.pod.view.scoredRequests(stated: cycle.pod.compute)
      return slots.map { snapshot.usages[$0].freeShare(with: request) }
    case .volumeBinding:
      guard cycle.volumes.scores, snapshot.version.has(.storageCapacityScoring) else { return nil }
      let scores: [Int64] = slots.map { cycle.volumes.score(of: cycle.object($0)) }
      return scores.min() == scores.max() ? nil : scores
    case .balancedAllocation:
      // Pods without requests change no balance, so they would all prefer the same node.
      guard case let request = cycle.pod.compute, request != .zero else { return nil }
      return snapshot.version.has(.balanceImprovementScoring)
        ? slots.map { snapshot.usages[$0].balanceImprovement(by: request) }
        : slots.map { snapshot.usages[$0].balance(with: request) }
    case .imageLocality: return snapshot.images.scores(of: slots, for: cycle.pod.view, nodeCount: snapshot.order.count)
    }
  }

  private func normalized(_ raw: [Int64]) -> [Int64]? {
    guard let low = raw.min(), let high = raw.max(), high > low else { return nil }
    return switch self {
    case .interPodAffinity: raw.map { weight * Int64(100 * (Double($0 - low) / Double(high - low))) }
    case .taintToleration: raw.map { weight * (100 - 100 * $0 / high) }
    default: raw.map { weight * (100 * $0 / max(high, 1)) }
    }
  }
}
