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

    init(_ victims: [PodView], violations: Int) {
      self.violations = violations
      let highest = victims.map(\.priority).max() ?? .min
      self.highest = highest
      sum = victims.reduce(0) { $0 + $1.priority + Int64(Int32.max) }
      count = victims.count
      begin = victims.filter { $0.priority == highest }.map(Preemption.begin).min() ?? Timestamp(secondsSinceEpoch: 0)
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
    let isWaiting = node.pods.values.contains { victim in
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
    guard !pod.neverPreempts, snapshot.hasPods(below: pod.priority) else { return nil }
    let budgets = budgets()
    var best: (plan: Preemption, cost: Cost)?
    // One copy for all nodes: a cluster has tens of thousands of pods.
    var trial = snapshot
    var found = 0
    for name in names?.sorted() ?? snapshot.nodes.map(\.name) where found < wanted(of: snapshot.order.count) {
      guard let node = snapshot.node(named: name) else { continue }
      let lower = node.pods.values.filter { $0.priority < pod.priority }
      guard !lower.isEmpty else { continue }
      let victims = victims(on: name, lower, pod, &trial, budgets)
      for victim in lower { trial.place(victim, on: name) }
      guard let victims else { continue }
      found += 1
      let cost = Cost(victims.pods, violations: victims.violations)
      if best.map({ cost.isLess(than: $0.cost) }) ?? true {
        best = (Preemption(node: name, victims: victims.pods), cost)
      }
    }
    return best?.plan
  }

  private static func victims(
    on name: String, _ lower: [PodView], _ pod: PodView, _ trial: inout ClusterSnapshot,
    _ budgets: [Value]
  ) -> (pods: [PodView], violations: Int)? {
    for victim in lower { trial.remove(pod: victim.uid) }
    guard fits(pod, name, trial) else { return nil }
    var victims: [PodView] = []
    let ordered = lower.sorted { left, right in
      if left.priority != right.priority { return left.priority > right.priority }
      return (begin(left), left.name) < (begin(right), right.name)
    }
    let protected = protected(ordered, budgets)
    for candidate in ordered.filter({ protected.contains($0.uid) }) + ordered.filter({ !protected.contains($0.uid) }) {
      trial.place(candidate, on: name)
      if !fits(pod, name, trial) {
        trial.remove(pod: candidate.uid)
        victims.append(candidate)
      }
    }
    return victims.isEmpty ? nil : (victims, victims.count { protected.contains($0.uid) })
  }

  private static func fits(_ pod: PodView, _ name: String, _ snapshot: ClusterSnapshot) -> Bool {
    guard let slot = snapshot.slot(of: name) else { return false }
    return CycleState(pod, snapshot).rejection(of: slot) == nil
  }

  private static func begin(_ pod: PodView) -> Timestamp {
    pod.object["status"]["startTime"].timestamp ?? pod.creationTime ?? Timestamp(secondsSinceEpoch: 0)
  }

  /// Uids of the pods that budgets wouldn't let go if all of these went, in this order: each spends of what is allowed.
  private static func protected(_ pods: [PodView], _ budgets: [Value]) -> Set<String> {
    var rules = budgets.compactMap { budget -> (budget: AnyObjectView, selector: LabelSelector, allowed: Int64)? in
      guard !budget["spec"]["selector"].isNull,
        let selector = try? LabelSelector(object: budget["spec"]["selector"])
      else { return nil }
      return (AnyObjectView(budget), selector, budget["status"]["disruptionsAllowed"].integer ?? 0)
    }
    var protected: Set<String> = []
    for pod in pods {
      for index in rules.indices
      where rules[index].budget.namespace == pod.namespace && rules[index].selector.matches(pod.labels) {
        // One that has been allowed to go is spent already.
        if !rules[index].budget.object["status"]["disruptedPods"][pod.name].isNull { continue }
        rules[index].allowed -= 1
        if rules[index].allowed < 0 { protected.insert(pod.uid) }
      }
    }
    return protected
  }
}

extension PodView {
  var neverPreempts: Bool { object["spec"]["preemptionPolicy"] == "Never" }
}
