import KubeAPI

/// A whole scheduling decision: of every node each filter's answer and each score.
///
/// It is made of the same functions that decide, so it can't tell another story than the scheduler's; unlike a
/// decision it asks every filter, also behind the first that objects, and looks at every node.
public struct Explanation: Sendable, Equatable {
  public struct Node: Sendable, Equatable {
    public struct Filtering: Sendable, Equatable {
      public var filter: String
      /// None: the node passes.
      public var reasons: [String]
    }
    public struct Scoring: Sendable, Equatable {
      public var score: String
      /// Weighted.
      public var points: Int64
    }
    /// The numbers behind "Insufficient cpu" and "Too many pods".
    public struct Shortage: Sendable, Equatable {
      public var resource: String
      public var wanted: Quantity
      /// What other pods don't request; never negative.
      public var free: Quantity
      public var allocatable: Quantity
    }

    public var name: String
    public var filters: [Filtering]
    /// Empty where a filter objects. Scores that tell no two nodes apart, or that the pod gives no cause for, are
    /// left out.
    public var scores: [Scoring]
    public var shortages: [Shortage]

    public var isFeasible: Bool { filters.allSatisfy(\.reasons.isEmpty) }
    public var total: Int64 { scores.reduce(0) { $0 + $1.points } }
  }

  /// By name.
  public var nodes: [Node]
  public var outcome: ScheduleResult.Outcome
  /// What keeps the scheduler from deciding: the names of the pod's gates.
  public var gates: [String]
  /// Which pods could make room where no node will do.
  public var preemption: Preemption?
  /// A line for each device that the pod gets on the chosen node.
  private var devices: [String] = []

  /// - Parameter budgets: disruption budgets, for preemption.
  public init(_ pod: PodView, _ snapshot: ClusterSnapshot, budgets: [Value] = []) {
    let cycle = CycleState(pod, snapshot)
    let filters = FilterPlugin.allCases.filter { !$0.isRare || $0.isNeeded(in: cycle) }
    var nodes = snapshot.order.map { slot in
      Node(
        name: snapshot.infos[slot].name,
        filters: filters.map {
          Node.Filtering(filter: $0.rawValue, reasons: $0.detailedReasons(against: slot, in: cycle))
        },
        scores: [], shortages: Self.shortages(on: cycle.node(slot), for: cycle.requests(on: cycle.node(slot))))
    }
    let feasible = nodes.indices.filter { nodes[$0].isFeasible }
    let candidates = feasible.map { snapshot.order[$0] }
    for score in ScorePlugin.allCases {
      guard !candidates.isEmpty, let points = score.scores(of: candidates, in: cycle, snapshot) else { continue }
      for (index, own) in zip(feasible, points) {
        nodes[index].scores.append(Node.Scoring(score: score.rawValue, points: own))
      }
    }
    self.nodes = nodes
    gates = pod.object["spec"]["schedulingGates"].elements.compactMap { $0["name"].string }
    outcome = ScheduleResult.decide(pod, snapshot).outcome
    if case .bind(let name) = outcome, let node: NodeInfo = snapshot.node(named: name),
      let plan: DevicePlan = try? cycle.devices?.plan(on: node).get()
    {
      devices = (plan.toReserve + plan.toAllocate).flatMap { claim in
        claim.results.map { "  request \($0["request"].string ?? "") of \(claim.name): \(DeviceID($0))" }
      }
    }
    if candidates.isEmpty { preemption = Preemption.decide(pod, snapshot, budgets: budgets) }
  }

  private static func shortages(on node: NodeInfo, for requests: ResourceAmounts) -> [Node.Shortage] {
    var all = requests.amounts.map { name, amount in
      let free = max(node.allocatable[name] - node.requested[name], .zero)
      return Node.Shortage(resource: name, wanted: amount, free: free, allocatable: node.allocatable[name])
    }
    if let most = node.podLimit, node.podCount >= most {
      all.append(Node.Shortage(resource: "pods", wanted: Quantity(1), free: .zero, allocatable: Quantity(most)))
    }
    return all.filter { $0.wanted > $0.free }
  }

  /// For people.
  public var text: String {
    var lines: [String] = []
    // The best first, then those that can't take it.
    let ordered = nodes.sorted {
      ($0.isFeasible ? 0 : 1, -$0.total, $0.name) < ($1.isFeasible ? 0 : 1, -$1.total, $1.name)
    }
    for node in ordered {
      if node.isFeasible {
        lines.append("\(node.name): \(node.total) points")
        for score in node.scores {
          lines.append("  \(score.score.padded(to: 34))\(score.points)")
        }
      } else {
        lines.append("\(node.name): can't run the pod")
        for filter in node.filters where !filter.reasons.isEmpty {
          lines.append("  \(filter.filter.padded(to: 34))\(filter.reasons.joined(separator: "; "))")
          for lack in node.shortages where filter.filter == FilterPlugin.nodeResourcesFit.rawValue {
            lines.append("    \(lack.resource): needs \(lack.wanted), free \(lack.free) of \(lack.allocatable)")
          }
        }
        let passed = node.filters.filter(\.reasons.isEmpty).map(\.filter)
        if !passed.isEmpty { lines.append("  passes \(passed.joined(separator: ", "))") }
      }
    }
    switch outcome {
    case .bind(let node): lines += ["Chosen: \(node)"] + devices
    case .unschedulable(let message):
      lines.append(message)
      if let preemption {
        let victims = preemption.victims.map(\.key).joined(separator: ", ")
        lines.append("On \(preemption.node) preempting these pods would make room: \(victims)")
      }
    }
    if !gates.isEmpty {
      lines.append(
        "The pod is not scheduled until these scheduling gates are removed: \(gates.joined(separator: ", "))")
    }
    return lines.joined(separator: "\n")
  }
}

extension String {
  fileprivate func padded(to width: Int) -> String {
    count >= width ? self + " " : self + String(repeating: " ", count: width - count)
  }
}
