import KubeAPI

/// The PodDisruptionBudgets, found by a pod's labels.
struct DisruptionBudgets: Sendable {
  private var selectors: SelectorIndex<String> = SelectorIndex()
  private var statuses: [String: Value] = [:]

  init(_ budgets: [Value] = []) {
    for (position, budget) in budgets.enumerated() { update(budget, at: String(position)) }
  }

  mutating func update(_ budget: Value, at key: String) {
    selectors.insert(key, selector: LabelSelector(specOf: budget), in: AnyObjectView(budget).namespace)
    statuses[key] = .some(budget["status"])
  }

  mutating func remove(at key: String) {
    selectors.remove(key)
    statuses.removeValue(forKey: key)
  }

  /// Splits the pods into those whose eviction would violate a budget, and the rest. It assumes that all are evicted in
  /// the given order, each using up one allowed disruption.
  func partition(_ pods: [PlacedPod]) -> (protected: [PlacedPod], others: [PlacedPod]) {
    var spent: [String: Int64] = [:]
    var parts: (protected: [PlacedPod], others: [PlacedPod]) = ([], [])
    for pod in pods {
      var isProtected: Bool = false
      for key in selectors.matching(pod.view.labels, in: pod.view.namespace) {
        // A pod in `disruptedPods` has already been subtracted from the budget.
        guard let status: Value = statuses[key], status["disruptedPods"][pod.view.name].isNull else { continue }
        spent[key, default: 0] += 1
        if spent[key, default: 0] > status["disruptionsAllowed"].integer ?? 0 { isProtected = true }
      }
      if isProtected { parts.protected.append(pod) } else { parts.others.append(pod) }
    }
    return parts
  }
}
