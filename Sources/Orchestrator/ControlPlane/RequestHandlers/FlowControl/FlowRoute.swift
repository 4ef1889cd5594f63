import HTTPServer
import HostEnvironment
import KubeAPI
import KubeClient
import Prometheus
import Synchronization

/// A FlowSchema paired with its priority level. It admits the requests that match the schema.
final class FlowRoute: Sendable {
  /// What a request holds from `enter` to `leave`.
  struct Seat {
    fileprivate let isCounted: Bool
    fileprivate let queue: Int?
    fileprivate let since: MonotonicTime
  }

  /// Metrics of a route's requests. They survive updates to the FlowSchema and the priority level.
  final class Tally: Sendable {
    fileprivate struct Counts {
      var waiting = 0
      var executing = 0
      var refused: [PriorityLevel.Refusal: Int] = [:]
      var waits = RequestMetrics.Histogram()
      var futileWaits = RequestMetrics.Histogram()
      var executions = RequestMetrics.Histogram()
    }

    fileprivate let counts = Mutex(Counts())
  }

  let schema: FlowSchemaRules
  let tally: Tally
  private let gate: LevelGate
  private let levelUID: String

  init(_ schema: FlowSchemaRules, gate: LevelGate, levelUID: String, tally: Tally) {
    self.schema = schema
    self.gate = gate
    self.levelUID = levelUID
    self.tally = tally
  }

  /// Takes a seat, and waits for one if need be.
  ///
  /// - Parameter isCounted: false for a request that needs none.
  /// - Returns: nil where the request is refused.
  func enter(_ info: RequestInfo, by user: UserInfo, isCounted: Bool, timeout: () -> Duration) async -> Seat? {
    let start = MonotonicTime.now
    if !isCounted || gate.takeSeat() {
      tally.counts.withLock { counts in
        counts.executing += 1
        counts.waits.add(0)
      }
      return Seat(isCounted: isCounted, queue: nil, since: start)
    }
    tally.counts.withLock { $0.waiting += 1 }
    let description: LevelReport.Request = LevelReport.Request(
      schema: schema.name, distinguisher: schema.flowName(info, by: user), user: user.name, info: info, arrival: .now)
    let outcome = await gate.wait(flow: schema.flow(info, by: user), as: description, atMost: timeout())
    let now = MonotonicTime.now
    return tally.counts.withLock { counts in
      counts.waiting -= 1
      switch outcome {
      case .success(let queue):
        counts.executing += 1
        counts.waits.add((now - start) / .seconds(1))
        return Seat(isCounted: true, queue: queue, since: now)
      case .failure(let reason):
        counts.refused[reason, default: 0] += 1
        counts.futileWaits.add((now - start) / .seconds(1))
        return nil
      }
    }
  }

  func leave(_ seat: Seat) {
    let seconds = (MonotonicTime.now - seat.since) / .seconds(1)
    if seat.isCounted { gate.change { $0.finish(from: seat.queue, after: seconds) } }
    tally.counts.withLock { counts in
      counts.executing -= 1
      counts.executions.add(seconds)
    }
  }

  /// The response to a request that got no seat.
  func refusal() -> HTTPResponse {
    var response: HTTPResponse = MaxInFlightLimiter.refusal
    response.fields["Retry-After"] = String(gate.noteRefusal())
    return marking(response)
  }

  /// Adds headers that show how the request was classified. They carry UIDs, since the client may not be allowed to
  /// read the names.
  func marking(_ response: consuming HTTPResponse) -> HTTPResponse {
    // An object that isn't stored yet has no UID.
    if schema.uid.isEmpty || levelUID.isEmpty { return response }
    response.fields.append("X-Kubernetes-PF-FlowSchema-UID", schema.uid)
    response.fields.append("X-Kubernetes-PF-PriorityLevel-UID", levelUID)
    return response
  }

  func addCounts(to report: inout LevelReport) {
    let counts: Tally.Counts = tally.counts.withLock { $0 }
    report.executing += counts.executing
    report.dispatched += counts.waits.counts.reduce(0, +)
    report.refused.merge(counts.refused, uniquingKeysWith: +)
  }

  static func addMetrics(of routes: [FlowRoute], to page: inout PrometheusText) {
    let all = routes.map { route in
      (
        labels: PrometheusText.labels([("flow_schema", route.schema.name), ("priority_level", route.schema.level)]),
        counts: route.tally.counts.withLock { $0 }
      )
    }
    let prefix = FlowController.metricPrefix
    func family(_ name: String, _ type: String, _ help: String, _ value: (Tally.Counts) -> Int) {
      page.family(prefix + name, type, help)
      for (labels, counts) in all { page.sample(prefix + name, labels, "\(value(counts))") }
    }
    family("dispatched_requests_total", "counter", "Dispatched requests.") { $0.waits.counts.reduce(0, +) }
    family("current_inqueue_requests", "gauge", "Queued requests.") { $0.waiting }
    family("current_executing_requests", "gauge", "Executing requests.") { $0.executing }
    family("current_executing_seats", "gauge", "Seats in use.") { $0.executing }
    page.family(prefix + "rejected_requests_total", "counter", "Rejected requests, by reason.")
    for (labels, counts) in all {
      for reason in PriorityLevel.Refusal.allCases {
        guard let count = counts.refused[reason] else { continue }
        page.sample(prefix + "rejected_requests_total", "\(labels),reason=\"\(reason.rawValue)\"", "\(count)")
      }
    }
    func add(_ name: String, _ labels: String, _ histogram: RequestMetrics.Histogram) {
      guard histogram.counts.contains(where: { $0 > 0 }) else { return }
      page.histogram(prefix + name, labels, bounds: RequestMetrics.bounds, counts: histogram.counts, sum: histogram.sum)
    }
    page.family(prefix + "request_wait_duration_seconds", "histogram", "How long requests waited for a seat.")
    for (labels, counts) in all {
      add("request_wait_duration_seconds", "execute=\"true\",\(labels)", counts.waits)
      add("request_wait_duration_seconds", "execute=\"false\",\(labels)", counts.futileWaits)
    }
    page.family(prefix + "request_execution_seconds", "histogram", "Request execution time.")
    for (labels, counts) in all { add("request_execution_seconds", labels, counts.executions) }
  }
}
