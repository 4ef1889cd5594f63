import KubeAPI

/// Lets a scheduling cycle skip the nodes that a pod's selectors rule out. A DaemonSet's pod, or a pod with a local
/// volume, has only one candidate node.
extension ClusterSnapshot {
  /// By slot, whether a node may be feasible; nil if nothing narrows the search.
  func candidates(for cycle: CycleState) -> [Bool]? {
    var lists: [[NodeSlot]] = ([cycle.pod.affinity] + cycle.volumes.nodeAffinities).compactMap(candidates(forTerms:))
    if !cycle.pod.labels.isEverything { lists.append(nodeLabels.candidates(for: cycle.pod.labels, in: "")) }
    guard let shortest: [NodeSlot] = lists.min(by: { $0.count < $1.count }), shortest.count < order.count else {
      return nil
    }
    return mask(of: shortest)
  }

  /// By slot, whether a node is one of the given ones.
  func mask(of slots: [NodeSlot]) -> [Bool] {
    var isCandidate: [Bool] = Array(repeating: false, count: infos.count)
    for slot in slots { isCandidate[slot] = true }
    return isCandidate
  }

  /// Nil unless each term has a requirement with `In`.
  private func candidates(forTerms selector: Value) -> [NodeSlot]? {
    if selector.isNull { return nil }
    var slots: [NodeSlot] = []
    for term in selector["nodeSelectorTerms"].elements {
      let expressions: [Value] = term["matchExpressions"].elements.filter { $0["operator"] == "In" }
      if let field: Value = term["matchFields"].elements.first(where: { $0["operator"] == "In" }) {
        slots += field["values"].strings.compactMap(slot(of:))
      } else if !expressions.isEmpty, let labels = try? LabelSelector(object: ["matchExpressions": .array(expressions)])
      {
        slots += nodeLabels.candidates(for: labels, in: "")
      } else {
        return nil
      }
    }
    return slots
  }
}
