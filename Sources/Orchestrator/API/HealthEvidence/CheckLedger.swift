/// One try of something that a machine relies on.
public struct Attempt: Sendable {
  public enum Outcome: Sendable, Equatable {
    case passed
    /// The text is the rest of a sentence that begins with the attempt's name.
    case failed(String)
    case skipped(String)
  }

  /// Also tells the attempts of one machine apart.
  public var name: String
  public var outcome: Outcome
  /// The other machine that is to blame for a failure.
  public var peer: String?
  /// The port of `peer` that is tried.
  public var port: Int?
  /// Whether a firewall may forbid this on purpose. A failure then counts only after an attempt has passed.
  public var mayBeForbidden: Bool = false
  /// See ``MachineRecord/Check/isShared``.
  public var isShared: Bool = false
  /// Set if the attempt is about a pod, and not about the machine.
  public var endpoint: MachinePlan.Endpoint?

  public init(_ name: String, _ outcome: Outcome, peer: String? = nil, port: Int? = nil) {
    (self.name, self.outcome, self.peer, self.port) = (name, outcome, peer, port)
  }

  /// - Parameter problem: nil for an attempt that has passed.
  public init(_ name: String, problem: String?, peer: String? = nil, port: Int? = nil) {
    self.init(name, problem.map(Outcome.failed) ?? .passed, peer: peer, port: port)
  }
}

/// Turns a machine's attempts into its checks. One lost packet or one quick restart is no fault, and one success ends
/// a fault.
public struct CheckLedger: Sendable {
  /// For how long all attempts must fail.
  static let tolerance: Duration = .seconds(8)
  private static let mostAnsweredPorts: Int = 4_096

  private struct Entry {
    var hasPassed: Bool = false
    var failingSince: Duration?
  }

  /// By the names of the last round's attempts.
  private var entries: [String: Entry] = [:]
  /// The attempts at other machines' ports that have ever passed. A port isn't tried while its LoadBalancer has no pod
  /// or its node isn't ready, and must not pass for a forbidden one afterwards.
  private var answeredPorts: Set<String> = []
  /// The endpoints that have accepted a connection. They aren't tried again.
  private var open: Set<MachinePlan.Endpoint> = []
  public private(set) var checks: [MachineRecord.Check] = []
  public private(set) var closedEndpoints: [String] = []
  /// Whether the next round should come soon, to confirm a failure or to see its end.
  public private(set) var isUnsettled: Bool = false

  public init() {}

  /// The plan without the endpoints that are known to be open.
  public mutating func remainder(of plan: MachinePlan) -> MachinePlan {
    open.formIntersection(plan.nodes.flatMap(\.endpoints))
    var rest: MachinePlan = plan
    for index in rest.nodes.indices { rest.nodes[index].endpoints.removeAll(where: open.contains) }
    return rest
  }

  /// Takes all attempts of a round.
  ///
  /// - Parameter now: a time of a clock that is never set.
  public mutating func take(_ attempts: [Attempt], at now: Duration) {
    let former: [String: Entry] = entries
    (entries, checks, closedEndpoints, isUnsettled) = ([:], [], [], false)
    for attempt in attempts {
      var entry: Entry = former[attempt.name] ?? Entry()
      var check: MachineRecord.Check = MachineRecord.Check(
        name: attempt.name, state: .passing, peer: attempt.peer, port: attempt.port, isShared: attempt.isShared)
      switch attempt.outcome {
      case .passed:
        entry = Entry(hasPassed: true)
        if let endpoint = attempt.endpoint { open.insert(endpoint) }
        if attempt.port != nil, answeredPorts.insert(attempt.name).inserted,
          answeredPorts.count > Self.mostAnsweredPorts
        {
          answeredPorts = [attempt.name]
        }
      case .skipped(let why): (check.state, check.detail, entry.failingSince) = (.skipped, why, nil)
      case .failed where attempt.mayBeForbidden && !entry.hasPassed && !answeredPorts.contains(attempt.name):
        (check.state, check.detail) = (.skipped, "it has never answered, as behind a firewall")
      case .failed(let problem):
        let since: Duration = entry.failingSince ?? now
        entry.failingSince = since
        check.state = now - since >= Self.tolerance ? .failing : entry.hasPassed ? .passing : .pending
        check.detail = check.state == .passing ? nil : problem
        if attempt.endpoint == nil { isUnsettled = true }
      }
      entries[attempt.name] = entry
      if let endpoint = attempt.endpoint {
        if check.state == .failing { closedEndpoints.append(endpoint.place) }
      } else {
        checks.append(check)
      }
    }
  }
}
