import APICensus
import HealthEvidence
import HostEnvironment
import KubeAPI
import KubeClient
import Primitives
import Prometheus
import RequestHandlers
import Synchronization

/// What this server has seen of the cluster for itself: the machines' records, and when each write arrived.
final class ClusterEvidence: Sendable {
  private enum Limits {
    /// How long after its start a server may lack the record of a healthy machine.
    static let youth: Duration = MachineRecord.Limits.interval.quiet + .seconds(3)
    /// How long the metrics and the nodes get the same verdict, and how long they wait for a new one.
    static let reuse: Duration = .seconds(2)
    static let wait: Duration = .seconds(4)
  }

  private struct State {
    var timeline: WriteTimeline = WriteTimeline()
    var board: MachineBoard = MachineBoard()
    var servers: [MachinePlan.Server] = []
    var leases: [Value] = []
    var shared: (verdict: Value, time: MonotonicTime)?
    var isJudging: Bool = false
  }

  let planner: MachinePlanner
  let tickets: RecordTickets = RecordTickets(instance: .random(in: 0 ... .max, using: &HostRandom.source))
  /// The machine that supervises this server; nil if none reports for it.
  let ownMachine: String?
  private let cache: WatchCache
  private let ownAdmission: @Sendable () -> Value
  private let began: MonotonicTime = .now
  private let state: Mutex<State> = Mutex(State())

  init(cache: WatchCache, ownMachine: String?, ownAdmission: @escaping @Sendable () -> Value = { [:] }) {
    self.ownAdmission = ownAdmission
    (self.cache, self.ownMachine, planner) = (cache, ownMachine, MachinePlanner(cache: cache))
  }

  /// The present, as the timeline and the board count it.
  var uptime: Duration { .now - began }
  var board: MachineBoard { state.withLock { $0.board } }
  var servers: [MachinePlan.Server] { state.withLock { $0.servers } }

  /// A server on the loopback has no lease, and speaks for itself.
  var admissionWarnings: [String] {
    let leases: [Value] = state.withLock { $0.leases }
    return AdmissionReports.warnings(leases.isEmpty ? [ownAdmission()] : leases)
  }

  /// Whether missing evidence may just not have arrived yet.
  var isYoung: Bool { state.withLock { uptime - ($0.timeline.beginning ?? uptime) < Limits.youth } }

  /// Notes how far the cache has come. To be called every few seconds.
  func noteRevision() {
    guard cache.isReady else { return }
    state.withLock { $0.timeline.reached(cache.list(prefix: "", namespace: nil).revision.rawValue, at: uptime) }
  }

  /// - Parameter leases: those by which the running API servers publish their addresses.
  func note(servers leases: [Value]) {
    let servers: [MachinePlan.Server] = leases.compactMap { lease in
      guard let host = lease["address"].string, let port = lease["port"].int else { return nil }
      return MachinePlan.Server(host: host, port: port, machine: lease["machine"].string)
    }
    state.withLock { ($0.servers, $0.leases) = (servers, leases) }
    noteRevision()
  }

  func receive(_ record: MachineRecord) { state.withLock { $0.board.receive(record, at: uptime) } }

  func clocks() -> ClusterClocks {
    noteRevision()
    return ClusterClocks(cache: cache, timeline: state.withLock { $0.timeline }, uptime: uptime, now: .now)
  }

  // MARK: The shared verdict

  /// The verdict of the whole cluster, at most seconds old. However many ask, one task at a time judges.
  ///
  /// - Returns: null if it can't be had in time.
  @discardableResult
  func sharedVerdict(_ judge: @escaping @Sendable () async -> Value) async -> Value {
    let isDue: Bool = state.withLock { state in
      guard !state.isJudging, state.shared.map({ .now - $0.time >= Limits.reuse }) ?? true else { return false }
      (state.isJudging, state.shared) = (true, nil)
      return true
    }
    if isDue {
      Task {
        let verdict: Value = await judge()
        state.withLock { ($0.isJudging, $0.shared) = (false, (verdict, .now)) }
      }
    }
    let end: MonotonicTime = .now + Limits.wait
    while state.withLock({ $0.isJudging }), .now < end, (try? await Task.pause(for: .milliseconds(5))) != nil {}
    return state.withLock { $0.shared?.verdict ?? .null }
  }

  /// Adds the verdict that ``sharedVerdict(_:)`` has last found. Without a recent one, it is unknown.
  func addMetrics(to page: inout PrometheusText) {
    let verdict: Value = state.withLock { state in
      guard let shared = state.shared, .now - shared.time < Limits.reuse + Limits.wait else { return .null }
      return shared.verdict
    }
    page.family("martlet_cluster_verdict", "gauge", "1 for the verdict of 'martlet status', and 0 for the others.")
    for level in ["healthy", "starting", "failing", "unknown"] {
      let isCurrent: Bool = verdict["verdict"].string ?? "unknown" == level
      page.sample("martlet_cluster_verdict", PrometheusText.labels([("verdict", level)]), isCurrent ? "1" : "0")
    }
    page.family("martlet_cluster_not_checked", "gauge", "The entries under 'Not checked' in 'martlet status'.")
    page.sample("martlet_cluster_not_checked", "", "\(verdict["notChecked"].elements.count)")
  }
}
