import Dispatch
import HostEnvironment
import KubeAPI
import Logging
import Prometheus
import Synchronization

/// Writes audit events in their order, on a thread of its own, and hands them to the webhook.
///
/// When the queue is full, new events are dropped, and counted. In the mode `batch`, nothing slows the requests down,
/// so events already lose their bodies when the queue is half full.
package final class AuditLog: Sendable {
  enum Limits {
    /// Maximum memory for queued events: enough for about 16,000 without bodies.
    static let queueBytes = 32 << 20
    /// How often lost events are reported in the server's log.
    static let complaintInterval: Duration = .seconds(60)
    /// How long a server that stops waits for the disk.
    static let flushWait: Duration = .seconds(3)
  }

  /// Yields whether the disk took an event. It ends without a value if the queue had no room for the event.
  typealias Receipt = AsyncStream<Bool>

  private struct State {
    var waiting: [(event: AuditEvent, receipt: Receipt.Continuation?)] = []
    /// The size of `waiting`, plus the events that the writer thread has taken and not yet written.
    var bytes = 0
    var events = 0
    var lost = 0
    var lostByWebhook: Int = 0
    var lastComplaint: MonotonicTime?
    var problem: String?
  }

  /// Nil while nothing is recorded.
  let policy: Replaceable<AuditPolicy> = Replaceable()
  private let webhook: AuditWebhook = AuditWebhook()
  let environment: ServerEnvironment
  let mode: AuditMode
  private let write: @Sendable (String) -> Bool
  private let queueBytes: Int
  private let logger: Logger
  private let state = Mutex(State())
  private let thread = DispatchQueue(label: "audit-log")

  /// - Parameter write: appends one line, and says whether it could. It may block.
  package init(
    policy: AuditPolicy?, mode: AuditMode = .batch, environment: ServerEnvironment, queueBytes: Int = Limits.queueBytes,
    logger: Logger, write: @escaping @Sendable (String) -> Bool
  ) {
    self.policy.replace(by: policy)
    self.mode = mode
    self.environment = environment
    self.queueBytes = queueBytes
    self.logger = logger
    self.write = write
  }

  /// Why the log has lost an event; nil once it has taken a later one.
  package var problem: String? { state.withLock { $0.problem } }

  package func use(_ policy: AuditPolicy?, webhook settings: AuditWebhook.Settings?) {
    webhook.use(settings)
    self.policy.replace(by: policy)
  }

  func decide(_ info: RequestInfo, by user: UserInfo?) -> AuditPolicy.Decision {
    policy.current?.decide(info, by: user) ?? AuditPolicy.Decision()
  }

  /// - Returns: nil in the mode `batch`.
  @discardableResult func record(_ event: AuditEvent) -> Receipt? {
    let receipt = mode == .batch ? nil : Receipt.makeStream()
    let roomForBodies: Int = mode == .batch ? queueBytes / 2 : queueBytes
    let (isTaken, isFirst) = state.withLock { state -> (Bool, Bool) in
      var event = event
      state.events += 1
      if state.bytes + event.bytes > roomForBodies, event.requestBody != nil || event.responseBody != nil {
        event.dropBodies()
      }
      guard state.bytes + event.bytes <= queueBytes else { return (false, false) }
      state.bytes += event.bytes
      state.waiting.append((event, receipt?.continuation))
      return (true, state.waiting.count == 1)
    }
    if isFirst { thread.async { self.drain() } }
    if !isTaken {
      noteLoss("events arrive faster than they can be written")
      receipt?.continuation.finish()
    }
    return receipt?.stream
  }

  /// Waits until what was recorded is written, or for `Limits.flushWait`.
  package func flush() async {
    let end = MonotonicTime.now + Limits.flushWait
    webhook.hurry()
    // A task of its own, as the caller's is cancelled when the server stops.
    await Task {
      while state.withLock({ $0.bytes > 0 }) || !webhook.isIdle, MonotonicTime.now < end {
        try? await Task.pause(for: .milliseconds(5))
      }
    }.value
  }

  package func addMetrics(to page: inout PrometheusText) {
    guard policy.isSet else { return }
    let (events, lost, lostByWebhook) = state.withLock { ($0.events, $0.lost, $0.lostByWebhook) }
    page.family("apiserver_audit_event_total", "counter", "Audit events that the policy asked for.")
    page.sample("apiserver_audit_event_total", "", "\(events)")
    page.family("apiserver_audit_error_total", "counter", "Audit events that were not written.")
    page.sample("apiserver_audit_error_total", "plugin=\"log\"", "\(lost)")
    page.sample("apiserver_audit_error_total", "plugin=\"webhook\"", "\(lostByWebhook)")
  }

  private func drain() {
    let events = state.withLock { state in
      defer { state.waiting = [] }
      return state.waiting
    }
    for (event, receipt) in events {
      let text = event.value.jsonString
      webhook.append(text) { self.noteWebhookFailure($0, lost: $1) }
      let isWritten: Bool = write(text + "\n")
      if !isWritten { noteLoss("the audit log can't be written; is its disk full?") }
      state.withLock { state in
        state.bytes -= event.bytes
        if isWritten { state.problem = nil }
      }
      receipt?.yield(isWritten)
    }
  }

  private func noteWebhookFailure(_ why: String, lost: Int) {
    guard lost == 0 else { return noteLoss(why, byWebhook: lost) }
    logger.warning("audit events are delayed: {error}", metadata: ["error": "\(why)"])
  }

  private func noteLoss(_ why: String, byWebhook: Int = 0) {
    let lost = state.withLock { state -> Int? in
      if byWebhook == 0 { state.lost += 1 } else { state.lostByWebhook += byWebhook }
      if byWebhook == 0 { state.problem = why }
      if let last = state.lastComplaint, MonotonicTime.now - last < Limits.complaintInterval { return nil }
      state.lastComplaint = .now
      return state.lost + state.lostByWebhook
    }
    if let lost { logger.error("audit events are lost: {error}", metadata: ["error": "\(why)", "lost": "\(lost)"]) }
  }
}
