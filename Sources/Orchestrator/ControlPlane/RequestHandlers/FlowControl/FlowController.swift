import KubeAPI
import KubeKinds
import Prometheus
import Synchronization

/// Priority and fairness: finds each request's FlowSchema and priority level, and gives the levels their seats.
///
///     route ─▶ FlowRoute.enter ─▶ the request is served ─▶ FlowRoute.leave
///
/// `FlowControlKeeper` supplies the configuration objects. A deleted level takes no new requests, but still serves the
/// ones it has accepted.
package final class FlowController: Sendable {
  static let metricPrefix = "apiserver_flowcontrol_"

  private struct Level {
    let name: String
    let gate: LevelGate
    let isExempt: Bool
    let share: SeatShare
    /// The current number of seats, after lending and borrowing.
    var seats: Int
  }

  private let limits: MaxInFlightLimiter.Limits
  /// The routes in matching order; never empty.
  private let routes = Mutex<[FlowRoute]>([])
  private let levels = Mutex<[Level]>([])

  package init(_ limits: MaxInFlightLimiter.Limits) {
    self.limits = limits
    configure(levels: [], schemas: [])
  }

  /// Whether reads, or writes, need seats: a limit of zero stands for any number.
  func counts(_ isMutating: Bool) -> Bool { (isMutating ? limits.writes : limits.reads) > 0 }

  func route(_ info: RequestInfo, by user: UserInfo) -> FlowRoute {
    let routes = routes.withLock { $0 }
    if let route = routes.first(where: { $0.schema.matches(info, by: user) }) { return route }
    // Fall back for a user in neither of the groups that `catch-all` matches.
    return routes.last { $0.schema.name == "catch-all" } ?? routes[0]
  }

  /// Applies the PriorityLevelConfigurations and FlowSchemas. The mandatory ones apply even if they are missing.
  ///
  /// Not to be called in parallel with itself or `lend`.
  package func configure(levels givenLevels: [Value], schemas givenSchemas: [Value]) {
    func name(_ object: Value) -> String { object["metadata"]["name"].string ?? "" }
    func complete(_ given: [Value], _ mandatory: [Value]) -> [Value] {
      given + mandatory.filter { !given.map(name).contains(name($0)) }
    }
    let objects = complete(givenLevels, FlowControl.levels)
    let total = min(limits.reads, Int(Int32.max) / 2) + min(limits.writes, Int(Int32.max) / 2)
    let shares = SeatShare.divide(total, among: objects)
    let old = levels.withLock { $0 }
    // Lent and borrowed seats carry over if no level's share has changed.
    let keepsLoans = old.map(\.name) == objects.map(name) && old.map(\.share) == shares
    var new: [Level] = []
    var byName: [String: (gate: LevelGate, uid: String)] = [:]
    for (object, share) in zip(objects, shares) {
      let level = Level(
        name: name(object), gate: old.first { $0.name == name(object) }?.gate ?? LevelGate(),
        isExempt: object["spec"]["type"] == "Exempt", share: share,
        seats: keepsLoans ? old[new.count].seats : share.nominal)
      level.gate.change { core in
        core.seats = level.isExempt ? nil : level.seats
        core.queuing = PriorityLevel.Queuing(object)
      }
      new.append(level)
      byName[level.name] = (level.gate, object["metadata"]["uid"].string ?? "")
    }
    levels.withLock { $0 = new }

    let known = routes.withLock { $0 }
    let made = complete(givenSchemas, FlowControl.schemas).map(FlowSchemaRules.init)
      .sorted { ($0.precedence, $0.name) < ($1.precedence, $1.name) }
      .compactMap { schema -> FlowRoute? in
        // A FlowSchema whose priority level doesn't exist matches no requests.
        guard let level = byName[schema.level] else { return nil }
        let tally = known.first { $0.schema.name == schema.name && $0.schema.level == schema.level }?.tally
        return FlowRoute(schema, gate: level.gate, levelUID: level.uid, tally: tally ?? FlowRoute.Tally())
      }
    if !made.isEmpty { routes.withLock { $0 = made } }
  }

  /// Moves seats from levels that didn't need them since the last call to those that had too few.
  package func lend() {
    var new = levels.withLock { $0 }
    var demands: [Int] = []
    for level in new {
      // An exempt level has no use for more.
      level.gate.change { demands.append(min($0.takeDemand(), level.isExempt ? level.share.nominal : .max)) }
    }
    for (index, seats) in SeatShare.lend(new.map(\.share), demands: demands).enumerated() {
      new[index].seats = seats
      if !new[index].isExempt { new[index].gate.change { $0.seats = seats } }
    }
    levels.withLock { $0 = new }
  }

  var reports: [LevelReport] {
    let routes: [FlowRoute] = routes.withLock { $0 }
    return levels.withLock { $0 }.map { level in
      var report: LevelReport = level.gate.report(named: level.name)
      for route in routes where route.schema.level == level.name { route.addCounts(to: &report) }
      return report
    }
  }

  package func addMetrics(to page: inout PrometheusText) {
    FlowRoute.addMetrics(of: routes.withLock { $0 }, to: &page)
    let levels = levels.withLock { $0 }
    func gauge(_ name: String, _ help: String, _ value: (Level) -> Int) {
      page.family(Self.metricPrefix + name, "gauge", help)
      for level in levels {
        page.sample(
          Self.metricPrefix + name, PrometheusText.labels([("priority_level", level.name)]), "\(value(level))")
      }
    }
    gauge("nominal_limit_seats", "Nominal seats of a priority level.") { $0.share.nominal }
    gauge("lower_limit_seats", "Minimum seats of a priority level.") { $0.share.lower }
    gauge("upper_limit_seats", "Maximum seats of a priority level.") { $0.share.upper }
    gauge("current_limit_seats", "Current seats of a priority level.") { $0.seats }
  }
}
