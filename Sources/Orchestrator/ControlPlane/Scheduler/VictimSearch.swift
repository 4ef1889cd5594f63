import KubeAPI

/// Finds the pods that must leave a node for a pod of higher priority.
///
/// Most victims matter only on their own node, so a trial changes a copy of that node. The cycle is computed again
/// only for a victim that the pod's affinity or spread counts, or that has its ReadWriteOncePod claim.
struct VictimSearch {
  /// The cycle's state with no victims removed.
  private let original: CycleState
  private let countedClasses: Set<EquivalenceClasses.ID>
  private let filters: [FilterPlugin]
  /// During a trial, the victims for which `isCounted` is true are removed from this snapshot.
  private var snapshot: ClusterSnapshot

  init(for pod: PodView, _ snapshot: ClusterSnapshot) {
    self.snapshot = snapshot
    original = CycleState(pod, snapshot)
    countedClasses = Set(original.spread.countedClasses + original.podAffinity.countedClasses)
    let needed: [FilterPlugin] = [.nodeUnschedulable, .taintToleration, .nodeResourcesFit] + original.podFilters
    filters = FilterPlugin.allCases.filter(needed.contains)
  }

  /// - Returns: the victims, and how many of them a budget protects; nil if the node needs none, or they don't help.
  mutating func victims(
    on slot: NodeSlot, among lower: [PlacedPod], _ budgets: DisruptionBudgets
  ) -> (pods: [PlacedPod], violations: Int)? {
    guard !lower.isEmpty, !original.usages[slot].surelyLacks(original.pod.compute, without: lower) else { return nil }
    var (node, cycle): (NodeInfo, CycleState?) = (original.node(slot), original)
    func set(_ pod: PlacedPod, isPresent: Bool) {
      if isPresent { node.add(pod) } else { node.remove(pod) }
      guard isCounted(pod) else { return }
      cycle = nil
      if isPresent { snapshot.place(pod.view, on: pod.node) } else { snapshot.remove(pod: pod.uid) }
    }
    func fits() -> Bool {
      if original.podFilters.isEmpty, NodeUsage(node).surelyAdmits(original.pod.compute) { return true }
      let current: CycleState = cycle ?? CycleState(original.pod.view, snapshot)
      cycle = current
      return filters.allSatisfy { $0.reasons(against: slot, in: current, changed: node).isEmpty }
    }
    defer { for pod in lower where isCounted(pod) { snapshot.place(pod.view, on: pod.node) } }

    for pod in lower.reversed() { set(pod, isPresent: false) }
    guard fits() else { return nil }
    let (protected, others): ([PlacedPod], [PlacedPod]) = budgets.partition(lower.sorted(by: Self.isMoreImportant))
    var victims: (pods: [PlacedPod], violations: Int) = ([], 0)
    for (position, pod) in (protected + others).enumerated() {
      set(pod, isPresent: true)
      if fits() { continue }
      set(pod, isPresent: false)
      victims.pods.append(pod)
      if position < protected.count { victims.violations += 1 }
    }
    return victims.pods.isEmpty ? nil : victims
  }

  /// Why a node rejects the pod even without its pods of lower priority.
  mutating func reasons(against slot: NodeSlot, without lower: [PlacedPod]) -> [String] {
    var node: NodeInfo = original.node(slot)
    for pod in lower.reversed() { node.remove(pod) }
    let counted: [PlacedPod] = lower.filter(isCounted)
    for pod in counted { snapshot.remove(pod: pod.uid) }
    defer { for pod in counted { snapshot.place(pod.view, on: pod.node) } }
    let cycle: CycleState = counted.isEmpty ? original : CycleState(original.pod.view, snapshot)
    return filters.lazy.map { $0.reasons(against: slot, in: cycle, changed: node) }.first { !$0.isEmpty } ?? []
  }

  private func isCounted(_ pod: PlacedPod) -> Bool {
    pod.classes.contains(where: countedClasses.contains)
      || original.volumes.isClaimTaken && pod.view.claimKeys.contains(where: original.pod.view.claimKeys.contains)
  }

  private static func isMoreImportant(_ left: PlacedPod, than right: PlacedPod) -> Bool {
    if left.priority != right.priority { return left.priority > right.priority }
    return left.startTime != right.startTime ? left.startTime < right.startTime : left.view.name < right.view.name
  }
}
