import EtcdWire
import HTTP2
import Primitives

/// A watch that outlives its streams.
///
/// When a stream breaks, or its member is partitioned or unresponsive, a new stream resumes at the same revision on the
/// client's current endpoint. No event is lost or duplicated. The watch can't resume if that revision has been
/// compacted.
public struct StoreWatch: Sendable {
  private let topic: StoreWatchTopic
  private let client: StoreClient
  /// The first revision that was not delivered; nil until the store has said where a watch from "now" begins.
  public private(set) var nextRevision: Revision?
  private var stream: OpenStream?
  /// The number of streams that have failed since the last message was received.
  private var failures = 0
  /// Streams that the watchdog has cut since a member last sent more than a confirmation.
  private var silences: Int = 0
  /// Whether the login was renewed and no message has been received since.
  private var hasRenewedLogin = false

  /// - Parameter revision: the first revision to deliver; nil for the changes after `start` is called.
  public init(_ topic: StoreWatchTopic, from revision: Revision?, client: StoreClient) {
    self.topic = topic
    self.client = client
    nextRevision = revision
  }

  /// A copy of this watch, with the same topic and next revision, that opens its own stream.
  public func restarted() -> StoreWatch { StoreWatch(topic, from: nextRevision, client: client) }

  /// One stream, which ends with the last copy of its watch.
  private final class OpenStream: Sendable {
    let calls: any CallStream
    let transport: any CallTransport
    let watchdog: SilenceWatchdog

    init(_ calls: any CallStream, _ transport: any CallTransport, _ limits: StoreClient.Limits) {
      self.calls = calls
      self.transport = transport
      watchdog = SilenceWatchdog(
        stream: calls, beginning: min(limits.attemptTimeout, limits.watchSilence), limit: limits.watchSilence)
    }

    deinit {
      watchdog.stop()
      calls.cancel()
    }
  }

  /// What one message of a stream means to the reader.
  private enum Step {
    case created
    case update(StoreUpdate)
    case nothing
  }

  /// Returns when the store has confirmed the watch. All changes from then on are delivered.
  ///
  /// - Throws: `.unavailable` if that takes longer than `timeout`.
  public mutating func start(within timeout: Duration) async throws(StoreError) {
    let deadline = ContinuousClock.now + timeout
    while true {
      let step: Step
      do throws(StoreError) {
        step = try await self.step(until: deadline)
      } catch {
        try await recover(from: error)
        if ContinuousClock.now >= deadline { throw error }
        continue
      }
      if case .created = step { return }
    }
  }

  /// The next update.
  ///
  /// - Throws: `.compacted`, `.cancelled` when the task is, `.refused` where the store doesn't allow the watch.
  public mutating func next() async throws(StoreError) -> StoreUpdate {
    while true {
      do throws(StoreError) {
        if case .update(let update) = try await step(until: nil) { return update }
      } catch {
        try await recover(from: error)
      }
    }
  }

  /// Rethrows the error if a new stream would fail in the same way. Otherwise waits until the next attempt is due.
  private mutating func recover(from error: StoreError) async throws(StoreError) {
    let open = stream
    stream = nil
    if error.code == .compacted || (error.code == .cancelled && Task.isCancelled) { throw error }
    if error.isRefusal {
      // Some releases of etcd report an expired token as "permission denied".
      guard !hasRenewedLogin, let open, try await open.transport.renewLogin(after: error) else { throw error }
      hasRenewedLogin = true
      return
    }
    failures += 1
    // The first attempt follows at once; then a pause that grows to a second.
    guard failures > 1 else { return }
    do { try await Task.sleep(for: min(.seconds(1), client.limits.retryPause * (failures - 1))) } catch {
      throw StoreError(.cancelled, "the watch was cancelled")
    }
  }

  /// Opens a stream if there is none, and reads one message.
  private mutating func step(until deadline: ContinuousClock.Instant?) async throws(StoreError) -> Step {
    if Task.isCancelled { throw StoreError(.cancelled, "the watch was cancelled") }
    let open: OpenStream
    if let stream { open = stream } else { open = try await self.open(until: deadline) }
    stream = open
    open.watchdog.beginWaiting()
    do throws(StoreError) {
      guard let bytes = try await open.calls.next() else {
        throw StoreError(.unavailable, "the member ended the watch")
      }
      open.watchdog.heard()
      return try take(try StoreMessages.watchMessage(bytes))
    } catch {
      if open.watchdog.hasCut {
        silences += 1
        client.discard(open.transport)
        throw StoreError(.unavailable, "the member stopped responding")
      }
      if error.code == .unavailable || error.code == .unknownOutcome { client.discard(open.transport) }
      throw error
    }
  }

  private func open(until deadline: ContinuousClock.Instant?) async throws(StoreError) -> OpenStream {
    var limits: StoreClient.Limits = client.limits
    limits.attemptTimeout = client.stretched(limits.attemptTimeout, after: silences)
    limits.watchSilence = client.stretched(limits.watchSilence, after: silences)
    let timeout = deadline.map { max($0 - ContinuousClock.now, .milliseconds(1)) } ?? limits.requestTimeout
    let transport = try await client.connection(within: timeout)
    do throws(StoreError) {
      // A partitioned member would stay silent forever. With `requiresLeader` it ends the stream instead.
      let calls = try await transport.open(
        "/etcdserverpb.Watch/Watch", requiresLeader: true, timeout: limits.attemptTimeout)
      let stream = OpenStream(calls, transport, limits)
      try await calls.send(StoreMessages.watch(topic, from: nextRevision))
      return stream
    } catch {
      client.discard(transport)
      throw error
    }
  }

  private mutating func take(_ message: StoreMessages.WatchMessage) throws(StoreError) -> Step {
    if message.isCancelled {
      if message.compactRevision > .zero {
        throw StoreError(
          .compacted, "the watch's start revision \(nextRevision ?? .zero) was compacted",
          compactRevision: message.compactRevision)
      }
      // Servers write the status as Go prints it: "rpc error: code = PermissionDenied desc = etcdserver: …".
      let text = message.cancelReason.split(separator: " desc = ", maxSplits: 1).last.map(String.init) ?? ""
      guard let known = EtcdError(text: text), let code = GRPCStatus.Code(rawValue: Int(known.status.rawValue))
      else { throw StoreError(.unavailable, "the watch was cancelled: \(message.cancelReason)") }
      throw StoreError(GRPCStatus(code, known.text))
    }
    failures = 0
    hasRenewedLogin = false
    if message.isCreated {
      if nextRevision == nil { nextRevision = message.revision.next }
      return .created
    }
    silences = 0
    // An answer to the watchdog.
    if message.isRequestedProgress { return .nothing }
    guard let last = message.changes.last else {
      // A progress notification that the server sent unasked: all changes up to its revision were delivered.
      if message.revision.next > nextRevision ?? .zero { nextRevision = message.revision.next }
      return .update(.progress(message.revision))
    }
    nextRevision = last.record.modRevision.next
    return .update(.changes(message.changes))
  }
}

extension StoreError {
  /// Whether every member would reject the request in the same way.
  var isRefusal: Bool {
    switch status?.code {
    case .permissionDenied, .unauthenticated, .invalidArgument, .unimplemented: true
    default: false
    }
  }
}
