import HostEnvironment
import Primitives
import Synchronization

/// Sends audit events to a webhook as EventLists, in their order, one batch at a time. No request waits for it.
///
/// While the webhook is down, the batch is sent again and later events wait. When the buffer is full, new events are
/// dropped. Source: Kubernetes, "Auditing", "Webhook backend".
package final class AuditWebhook: Sendable {
  enum Limits {
    static let bufferBytes: Int = 32 << 20
    /// A batch ends with the event that reaches this size.
    static let batchBytes: Int = 4 << 20
    static let longestBackoff: Duration = .seconds(60)
    /// How often a sender that waits looks for a full batch or a shutdown.
    static let tick: Duration = .milliseconds(100)
  }

  package struct Settings: Sendable {
    let endpoint: WebhookEndpoint
    let bufferEvents: Int
    let batchEvents: Int
    let batchWait: Duration
    let initialBackoff: Duration

    package init(
      endpoint: WebhookEndpoint, bufferEvents: Int, batchEvents: Int, batchWait: Duration, initialBackoff: Duration
    ) {
      self.endpoint = endpoint
      self.bufferEvents = bufferEvents
      self.batchEvents = batchEvents
      self.batchWait = batchWait
      self.initialBackoff = initialBackoff
    }
  }

  /// Reports a failure, and how many events it cost.
  typealias Report = @Sendable (_ why: String, _ lost: Int) -> Void

  private struct State {
    /// Nil: there is no webhook.
    var settings: Settings?
    /// The buffered events as JSON, including the batch in flight. One sender task runs while the buffer is not empty.
    var events: [String] = []
    var bytes: Int = 0
    var isStopping: Bool = false
  }

  private let state: Mutex<State> = Mutex(State())

  var isIdle: Bool { state.withLock { $0.events.isEmpty } }

  /// Waiting events go to the new webhook.
  func use(_ settings: Settings?) { state.withLock { $0.settings = settings } }

  /// From now on events are sent at once, and only once.
  func hurry() { state.withLock { $0.isStopping = true } }

  func append(_ event: String, report: @escaping Report) {
    let isFull = state.withLock { state in
      guard let settings = state.settings else { return false }
      if state.events.count >= settings.bufferEvents || state.bytes >= Limits.bufferBytes { return true }
      if state.events.isEmpty { Task.detached { await self.send(first: settings, report) } }
      state.events.append(event)
      state.bytes += event.utf8.count
      return false
    }
    if isFull { report("the audit webhook's buffer is full", 1) }
  }

  private func send(first: Settings, _ report: Report) async {
    var settings = first
    var backoff: Duration?
    while true {
      let batch = await nextBatch(settings, after: backoff)
      let (latest, isStopping) = state.withLock { ($0.settings, $0.isStopping) }
      settings = latest ?? settings
      let list = #"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#
      do throws(AccessFailure) {
        try await settings.endpoint.post(Array((list + batch.joined(separator: ",") + "]}").utf8))
      } catch {
        let isKept = (error.status == nil || error.isTemporary) && latest != nil && !isStopping
        report("the audit webhook failed: \(error)", isKept ? 0 : batch.count)
        if isKept {
          backoff =
            backoff.map { backoffDelay(first: $0, doublings: 1, last: Limits.longestBackoff) }
            ?? max(settings.initialBackoff, Limits.tick)
          continue
        }
      }
      backoff = nil
      let isDone = state.withLock { state in
        state.events.removeFirst(batch.count)
        state.bytes -= batch.reduce(0) { $0 + $1.utf8.count }
        return state.events.isEmpty
      }
      if isDone { return }
    }
  }

  private func nextBatch(_ settings: Settings, after backoff: Duration?) async -> [String] {
    let due = MonotonicTime.now + (backoff ?? settings.batchWait)
    let count = min(settings.batchEvents, settings.bufferEvents)
    func isReady(_ state: State) -> Bool {
      state.isStopping || backoff == nil && (state.events.count >= count || state.bytes >= Limits.batchBytes)
    }
    while .now < due, !state.withLock({ isReady($0) }) { try? await Task.pause(for: Limits.tick) }
    var (batch, bytes) = ([String](), 0)
    for event in state.withLock({ Array($0.events.prefix(count)) }) where bytes < Limits.batchBytes {
      batch.append(event)
      bytes += event.utf8.count
    }
    return batch
  }
}
