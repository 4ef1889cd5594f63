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
      sum = victims.reduce(0) { $0 + $1.priority + Int64(Int32.max) }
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
  /// - Parameter names: nodes where it may help that others go.
  static func obstacle(for pod: PodView, _ snapshot: ClusterSnapshot, among names: [String]) -> String? {
    if pod.neverPreempts { return "not eligible due to preemptionPolicy=Never." }
    let nominee = pod.object["status"]["nominatedNodeName"].string ?? ""
    guard names.contains(nominee), let node = snapshot.node(named: nominee) else { return nil }
    let isWaiting = node.placed.map(\.view).contains { victim in
      victim.isBeingDeleted && victim.priority < pod.priority
        && victim.condition("DisruptionTarget")?["reason"] == "PreemptionByScheduler"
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
    for name in names?.sorted() ?? snapshot.nodes.map(\.name) where found < wanted(of: snapshot.order.count) {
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
}

extension PodView {
  var neverPreempts: Bool { object["spec"]["preemptionPolicy"] == "Never" }
}
