import KubeAPI

/// Which pods of lower priority should make room for one that fits nowhere.
///
/// On each node all pods of lower priority are taken away in thought; if the pod then fits, as many as possible
/// are given back, the important ones and those that a disruption budget protects first. The node whose
/// victims matter least is taken. Source: Kubernetes, "Pod Priority and Preemption".
public struct Preemption: Sendable, Equatable {
  public var node: String
  /// Names of the victims, with their namespaces.
  public var victims: [PodView]

  public static func == (left: Preemption, right: Preemption) -> Bool {
    left.node == right.node && left.victims.map(\.uid) == right.victims.map(\.uid)
  }

  private struct Cost {
    var violations: Int
    var highest: Int64
    var sum: Int64
    var count: Int
    /// When the first of the most important ones began: what has run for long is missed more.
    var begin: Timestamp

    init(_ victims: [PlacedPod], violations: Int) {
      self.violations = violations
      let highest = victims.map(\.priority).max() ?? .min
      self.highest = highest
      sum = victims.reduce(0) { $0 + $1.priority + (1 << 31) }
      count = victims.count
      begin = victims.filter { $0.priority == highest }.map(\.startTime).min() ?? Timestamp(secondsSinceEpoch: 0)
    }

    func isLess(than other: Cost) -> Bool {
      if (violations, highest, sum, count) != (other.violations, other.highest, other.sum, other.count) {
        return (violations, highest, sum, count) < (other.violations, other.highest, other.sum, other.count)
      }
      return begin > other.begin
    }
  }

  /// Why a pod may not make others go, in Kubernetes' words; nil if it may.
  ///
  /// One that waits for its victims to go is left to wait, unless their node is none for it any more.
  ///
  /// - Parameters:
  ///   - names: nodes where it may help that others go.
  ///   - evicted: the uids of victims whose deletion the snapshot may not show yet.
  static func obstacle(
    for pod: PodView, _ snapshot: ClusterSnapshot, among names: [String], evicted: Set<String>
  ) -> String? {
    if pod.neverPreempts { return "not eligible due to preemptionPolicy=Never." }
    guard let nominee: String = snapshot.nominated[pod.uid]?.node, names.contains(nominee),
      let node = snapshot.node(named: nominee)
    else { return nil }
    let isWaiting = node.placed.contains {
      $0.priority < pod.priority && (evicted.contains($0.uid) || $0.view.isPreempted)
    }
    return isWaiting ? "not eligible due to a terminating pod on the nominated node." : nil
  }

  /// How many nodes where room could be made are compared: a tenth of all, but a hundred at least. Source: Kubernetes,
  /// `DefaultPreemptionArgs`.
  private static func wanted(of count: Int) -> Int { max(count / 10, 100) }

  /// - Parameters:
  ///   - budgets: disruption budgets, which are respected where it can be done.
  ///   - names: nodes where it may help that others go; nil for all.
  /// - Returns: nil where no pods of lower priority would make room.
  public static func decide(
    _ pod: PodView, _ snapshot: ClusterSnapshot, budgets: @autoclosure () -> [Value] = [], among names: [String]? = nil
  ) -> Preemption? {
    decide(pod, snapshot, among: names, budgets: DisruptionBudgets(budgets()))
  }

  static func decide(
    _ pod: PodView, _ snapshot: ClusterSnapshot, among names: [String]?, budgets: @autoclosure () -> DisruptionBudgets
  ) -> Preemption? {
    let priority: Int64 = pod.priority
    guard !pod.neverPreempts, snapshot.hasPods(below: priority) else { return nil }
    let budgets: DisruptionBudgets = budgets()
    var best: (plan: Preemption, cost: Cost)?
    var search: VictimSearch = VictimSearch(for: pod, snapshot)
    var found = 0
    var names: [String] = names?.sorted() ?? snapshot.nodes.map(\.name)
    if names.count > wanted(of: names.count) {
      // Each pod's search begins at another node, so that the first nodes by name don't supply all victims.
      let start: Int = pod.uid.utf8.reduce(0) { ($0 * 31 + Int($1)) % names.count }
      names = Array(names[start...] + names[..<start])
    }
    // The search goes on for as long as every choice would violate a budget.
    for name in names where found < wanted(of: names.count) || best?.cost.violations != 0 {
      guard let slot: NodeSlot = snapshot.slot(of: name),
        let victims = search.victims(
          on: slot, among: snapshot.infos[slot].placed.filter { $0.priority < priority }, budgets)
      else { continue }
      found += 1
      let cost = Cost(victims.pods, violations: victims.violations)
      if best.map({ cost.isLess(than: $0.cost) }) ?? true {
        best = (Preemption(node: name, victims: victims.pods.map(\.view)), cost)
      }
    }
    return best?.plan
  }

  /// Kubernetes' message for a pod for which `decide` has found no victims.
  static func failureMessage(for pod: PodView, _ snapshot: ClusterSnapshot, after result: ScheduleResult) -> String {
    let priority: Int64 = pod.priority
    guard snapshot.hasPods(below: priority) else { return result.preemptionMessage }
    var (search, remaining): (VictimSearch, [String: [String]]) = (VictimSearch(for: pod, snapshot), [:])
    for status in result.statuses where status.isResolvable {
      guard let slot: NodeSlot = snapshot.slot(of: status.node) else { continue }
      let lower: [PlacedPod] = snapshot.infos[slot].placed.filter { $0.priority < priority }
      if !lower.isEmpty { remaining[status.node] = search.reasons(against: slot, without: lower) }
    }
    return result.preemptionMessage(remaining: remaining)
  }
}

extension PodView {
  var neverPreempts: Bool { object["spec"]["preemptionPolicy"] == "Never" }

  fileprivate var isPreempted: Bool {
    guard isBeingDeleted, let target: Value = condition("DisruptionTarget") else { return false }
    return target["status"] == "True" && target["reason"] == "PreemptionByScheduler"
  }
}
