import KubeAPI

/// Where a pod should run, or why it can't run anywhere.
///
/// First each node is *filtered*: the first filter that rejects it gives its status. The rest are *scored*; the
/// best takes the pod, and among equals the one with the fewest pods, then the first by name, so that a
/// decision is the same for the same cluster. A pod that fits its nominated node goes there, whatever the scores.
/// Source: Kubernetes, "Scheduling Framework".
public struct ScheduleResult: Sendable, Equatable {
  public enum Outcome: Sendable, Equatable {
    case bind(node: String)
    /// In Kubernetes' words: `0/3 nodes are available: 1 Insufficient cpu, 2 ...`.
    case unschedulable(message: String)
  }

  /// What filters and scores said of a node.
  public struct NodeStatus: Sendable, Equatable {
    public var node: String
    /// The reasons of the filter that rejected the node, which may name several resources; empty if the node is
    /// feasible.
    public var reasons: [String]
    /// 0...100 for each score, times its weight, summed; zero for nodes that were filtered.
    public var score: Int64
    /// Whether the pod might fit if other pods were preempted.
    public var isResolvable = true
  }

  public var outcome: Outcome
  /// The status of every node, sorted by name. With sampling, only rejected nodes are listed; if no node is feasible,
  /// that is all nodes, beginning at the sampling's `start`.
  public var statuses: [NodeStatus]
  /// For each claim that needs an existing volume, the free volume picked for the chosen node: volume names by claim
  /// name.
  var volumes: [String: String] = [:]
  /// For a pod that fits nowhere, the filters whose answer would have to change.
  var obstacles: Set<FilterPlugin> = []

  /// Which nodes of a large cluster are looked at: `percentageOfNodesToScore`.
  ///
  /// With more than 100 nodes, the search stops once it has found enough feasible nodes: half of all nodes, and a
  /// smaller share in larger clusters. Cycles begin where the last one ended, so that all nodes have their turn.
  /// Source: Kubernetes, "Scheduler Performance Tuning".
  public struct NodeSampling: Sendable {
    /// The index of the first node to examine, in name order.
    public var start: Int

    public init(start: Int) { self.start = start }

    /// The number of feasible nodes after which the search stops.
    static func wanted(of count: Int) -> Int {
      guard count > 100 else { return count }
      return max(count * max(50 - count / 125, 5) / 100, 100)
    }
  }

  /// - Parameter sampling: nil examines all nodes. Otherwise it gives the first node to examine, and is updated for the
  ///   next cycle.
  public static func decide(
    _ pod: PodView, _ snapshot: ClusterSnapshot, sampling: inout NodeSampling?
  ) -> ScheduleResult {
    let cycle = CycleState(pod, snapshot)
    let named: Set<String>? = cycle.pod.namedNodes
    if named?.isEmpty == true { return rejectedEverywhere("pod affinity terms conflict", snapshot) }
    if let obstacle: String = cycle.volumes.obstacle ?? cycle.devices?.obstacle {
      return rejectedEverywhere(obstacle, snapshot)
    }
    if let slot: NodeSlot = (snapshot.nominated[pod.uid]?.node ?? pod.nominatedNodeName).flatMap(snapshot.slot),
      cycle.rejection(of: slot) == nil
    {
      return decide(cycle, snapshot, among: snapshot.mask(of: [slot]), sampling: &sampling)
    }
    if sampling != nil, let candidates: [Bool] = snapshot.candidates(for: cycle) {
      let result: ScheduleResult = decide(cycle, snapshot, among: candidates, sampling: &sampling)
      // On failure, search again without the candidates: the message must count the reasons of all nodes.
      if case .bind = result.outcome { return result }
    }
    return decide(cycle, snapshot, among: nil, named: named, sampling: &sampling)
  }

  /// - Parameter named: the pod's `namedNodes`. The other nodes share one reason, whatever else speaks against them.
  private static func decide(
    _ cycle: CycleState, _ snapshot: ClusterSnapshot, among candidates: [Bool]?, named: Set<String>? = nil,
    sampling: inout NodeSampling?
  ) -> ScheduleResult {
    let order = snapshot.order
    let wanted = sampling == nil ? order.count : NodeSampling.wanted(of: order.count)
    var position = order.isEmpty ? 0 : (sampling?.start ?? 0) % order.count
    // The feasible nodes, as indexes into `order`.
    var feasible: [Int] = []
    feasible.reserveCapacity(wanted)
    var statuses: [NodeStatus] = []
    var obstacles: [FilterPlugin] = []
    for _ in order.indices {
      if feasible.count == wanted { break }
      defer { position = position + 1 == order.count ? 0 : position + 1 }
      if candidates?[order[position]] == false { continue }
      if let named, case let name = snapshot.infos[order[position]].name, !named.contains(name) {
        let reasons: [String] = ["node(s) didn't satisfy plugin(s) [NodeAffinity]"]
        statuses.append(NodeStatus(node: name, reasons: reasons, score: 0, isResolvable: false))
      } else if let (filter, reasons) = cycle.rejection(of: order[position]) {
        if filter == .dynamicResources, cycle.devices?.failure(on: cycle.node(order[position]))?.isFatal == true {
          return rejectedEverywhere(reasons[0], snapshot)
        }
        if sampling != nil, !feasible.isEmpty { continue }
        if !obstacles.contains(filter) { obstacles.append(filter) }
        let name = snapshot.infos[order[position]].name
        let isResolvable: Bool = filter.isResolvable(reasons, on: order[position], in: cycle)
        statuses.append(NodeStatus(node: name, reasons: reasons, score: 0, isResolvable: isResolvable))
      } else {
        feasible.append(position)
      }
    }
    sampling?.start = position
    guard !feasible.isEmpty else {
      // If preemption is possible, any of the pod's filters may be the reason that it doesn't help.
      if snapshot.hasPods(below: cycle.pod.view.priority) { obstacles += cycle.podFilters }
      return ScheduleResult(
        outcome: .unschedulable(message: message(statuses)), statuses: statuses, obstacles: Set(obstacles))
    }
    let slots = feasible.map { order[$0] }
    var totals = Array(repeating: Int64(0), count: slots.count)
    for plugin in ScorePlugin.allCases {
      guard let scores = plugin.scores(of: slots, in: cycle, snapshot) else { continue }
      for index in scores.indices { totals[index] += scores[index] }
    }
    func rank(_ index: Int) -> (Int64, Int, Int) { (-totals[index], cycle.usages[slots[index]].pods, feasible[index]) }
    var best = 0
    for index in slots.indices where totals[index] >= totals[best] && rank(index) < rank(best) { best = index }
    if sampling == nil {
      statuses += zip(slots, totals).map { NodeStatus(node: snapshot.infos[$0].name, reasons: [], score: $1) }
      statuses.sort { $0.node < $1.node }
    }
    let node = snapshot.infos[slots[best]]
    let volumes = cycle.volumes.picks(at: node.object).volumes
    return ScheduleResult(outcome: .bind(node: node.name), statuses: statuses, volumes: volumes)
  }

  private static func rejectedEverywhere(_ reason: String, _ snapshot: ClusterSnapshot) -> ScheduleResult {
    let reasons: [String] = [reason]
    let statuses: [NodeStatus] = snapshot.order.map {
      NodeStatus(node: snapshot.infos[$0].name, reasons: reasons, score: 0, isResolvable: false)
    }
    let text: String = statuses.isEmpty ? message([]) : "0/\(statuses.count) nodes are available: \(reason)."
    return ScheduleResult(outcome: .unschedulable(message: text), statuses: statuses)
  }

  /// Looks at all nodes.
  public static func decide(_ pod: PodView, _ snapshot: ClusterSnapshot) -> ScheduleResult {
    var all: NodeSampling?
    return decide(pod, snapshot, sampling: &all)
  }

  /// Kubernetes' message for the case that no node has pods of lower priority.
  public var preemptionMessage: String { preemptionMessage(remaining: [:]) }

  /// - Parameter remaining: by node with pods of lower priority, the reasons that hold even without those pods.
  func preemptionMessage(remaining: [String: [String]]) -> String {
    let hopeless: Int = statuses.count { !$0.isResolvable }
    var counts: [String: Int] = [
      "Preemption is not helpful for scheduling": hopeless,
      "No preemption victims found for incoming pod": statuses.count - hopeless - remaining.count,
    ]
    for reason in remaining.values.joined() { counts[reason, default: 0] += 1 }
    return "preemption: " + Self.message(counts.filter { $0.value > 0 }, nodes: statuses.count)
  }

  static func message(_ statuses: [NodeStatus]) -> String {
    guard !statuses.isEmpty else { return "no nodes available to schedule pods" }
    var counts: [String: Int] = [:]
    // A node that lacks several resources counts for each.
    for reason in statuses.lazy.flatMap(\.reasons) { counts[reason, default: 0] += 1 }
    return message(counts, nodes: statuses.count)
  }

  private static func message(_ counts: [String: Int], nodes: Int) -> String {
    let reasons = counts.map { "\($0.value) \($0.key)" }.sorted().joined(separator: ", ")
    return "0/\(nodes) nodes are available: \(reasons)."
  }
}
