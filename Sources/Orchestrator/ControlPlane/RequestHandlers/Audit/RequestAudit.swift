import HTTP1Client
import HTTPServer
import KubeAPI
import Synchronization

/// What the audit log learns of one request, stage by stage.
///
///     init ─▶ noteSender ─▶ noteImpersonated ─▶ noteAuthorization ─▶ annotate … ─▶ finish ─▶ the stream's end
///             RequestReceived                                                      ResponseStarted, ResponseComplete
final class RequestAudit: Sendable {
  enum Limits {
    /// Maximum length of a client-supplied `Audit-ID`.
    static let identifierBytes = 128
    /// Maximum total size of a request's annotations. Webhooks supply some of them.
    static let annotationBytes = 32 << 10
    /// How long a request waits for a blocking log. Streams have no time limit of their own.
    static let writeWait: Duration = .seconds(60)
  }

  /// The request that this task serves, for authenticators and admission. Nil where there is no audit log.
  @TaskLocal static var current: RequestAudit?

  private struct State {
    var event: AuditEvent
    /// The response has begun, and its end is still to be recorded.
    var isOpen = false
    var annotationBytes = 0
    /// For the newest event that a blocking log was given. The log writes events in order.
    var receipt: AuditLog.Receipt?
  }

  private let log: AuditLog
  private let state: Mutex<State>

  var identifier: String { state.withLock { $0.event.identifier } }

  /// - Parameter target: as the client sent it.
  init(_ request: HTTPRequest, _ info: RequestInfo, target: RequestTarget, log: AuditLog) {
    self.log = log
    let given = request.fields["Audit-ID"] ?? ""
    let isUsable =
      (1...Limits.identifierBytes).contains(given.utf8.count) && given.utf8.allSatisfy { (0x20...0x7E).contains($0) }
    let event = AuditEvent(
      request, info, uri: target.rawPath + (target.rawQuery.isEmpty ? "" : "?" + target.rawQuery),
      identifier: isUsable ? given : log.environment.uid(), at: log.environment.now())
    state = Mutex(State(event: event))
  }

  // A client that leaves early may keep the stream from ever being started.
  deinit { complete() }

  /// False where the policy records nothing of this request: annotations that take work can be spared.
  var isRecorded: Bool { state.withLock { $0.event.decision.level != .none } }

  /// - Throws: if a blocking log hasn't recorded the request, which then must not be handled.
  func noteSender(_ user: UserInfo) async throws(StatusError) {
    state.withLock { state in
      state.event.user = user
      state.event.decision = log.decide(state.event.info, by: user)
    }
    record(.requestReceived)
    if try await !waitForDisk(), log.mode == .blockingStrict { throw .internalError("failed to store audit event") }
  }

  /// Waits until a blocking log has tried to write the events so far.
  ///
  /// - Returns: false if the disk refused the last one.
  /// - Throws: if the log hangs.
  @discardableResult func waitForDisk() async throws(StatusError) -> Bool {
    guard log.mode != .batch, let receipt = state.withLock({ $0.receipt.take() }) else { return true }
    let outcome: Bool?? = await within(Limits.writeWait) { await receipt.first { _ in true } }
    guard case let isWritten?? = outcome else { throw .timeout("the audit log has not recorded the request in time") }
    return isWritten
  }

  func noteImpersonated(_ user: UserInfo, constraint: String? = nil) {
    state.withLock { ($0.event.impersonated, $0.event.constraint) = (user, constraint) }
  }

  /// The body is recorded only if the request is allowed, so that unauthorized clients can't fill the log with
  /// megabytes.
  func noteAuthorization(of request: HTTPRequest, isAllowed: Bool, reason: String) {
    annotate("authorization.k8s.io/decision", isAllowed ? "allow" : "forbid")
    annotate("authorization.k8s.io/reason", reason)
    state.withLock { state in
      let (info, level) = (state.event.info, state.event.decision.level)
      guard isAllowed, level != .none, info.isResource, info.subresource != "proxy", !request.body.isEmpty,
        level != .metadata || info.verb == "create" || info.verb == "update"
      else { return }
      state.event.requestBody = AuditEvent.Body(bytes: request.body, contentType: request.fields["Content-Type"] ?? "")
    }
  }

  /// The first value of a key stays.
  func annotate(_ key: String, _ text: String) {
    state.withLock { state in
      let bytes = state.annotationBytes + key.utf8.count + text.utf8.count
      guard state.event.annotations[key] == nil, bytes <= Limits.annotationBytes else { return }
      state.annotationBytes = bytes
      state.event.annotations[key] = text
    }
  }

  /// Records the response.
  ///
  /// - Returns: the response with the header `Audit-Id`, and with a body that records its own end.
  func finish(_ response: HTTPResponse, isLongRunning: Bool) -> HTTPResponse {
    var response = response
    let (identifier, isAuthenticated) = state.withLock { state -> (String, Bool) in
      let isAuthenticated = state.event.user != nil
      if !isAuthenticated { state.event.decision = log.decide(state.event.info, by: nil) }
      Self.note(response, in: &state.event)
      state.isOpen = isAuthenticated
      return (state.event.identifier, isAuthenticated)
    }
    response.fields["Audit-Id"] = identifier
    guard isRecorded else { return response }
    // Of a request that fails to authenticate, kube-apiserver records this one stage.
    if isLongRunning || !isAuthenticated { record(.responseStarted) }
    switch response.body {
    case .bytes: complete()
    case .stream(let produce):
      response.body = .stream { writer in
        defer { self.complete() }
        try await produce(writer)
        self.complete()
        try await self.waitForDisk()
      }
    case .upgrade(let framing, let serve):
      response.body = .upgrade(framing) { stream in
        await serve(stream)
        self.complete()
      }
    }
    return response
  }

  private static func note(_ response: HTTPResponse, in event: inout AuditEvent) {
    event.code = response.status
    let isShown = event.decision.level == .requestResponse && event.info.isResource && event.info.subresource != "proxy"
    if case .stream = response.body, isShown, event.info.verb == "list" {
      event.annotations["audit.k8s.io/truncated"] = "true"
    }
    guard case .bytes(let bytes) = response.body, !bytes.isEmpty else { return }
    let mayBeStatus = response.status >= 400 || event.info.verb == "delete"
    guard isShown || mayBeStatus else { return }
    if bytes.count <= AuditEvent.Limits.bodyBytes {
      event.responseBody = AuditEvent.Body(bytes: bytes, contentType: response.fields["Content-Type"] ?? "")
    } else if isShown {
      event.annotations["audit.k8s.io/truncated"] = "true"
    }
  }

  private func complete() {
    let wasOpen = state.withLock { state in
      defer { state.isOpen = false }
      return state.isOpen
    }
    if wasOpen { record(.responseComplete) }
  }

  private func record(_ stage: AuditStage) {
    var event = state.withLock { $0.event }
    guard event.decision.level != .none, !event.decision.omittedStages.contains(stage) else { return }
    event.stage = stage
    if stage != .requestReceived { event.time = log.environment.now() }
    if let receipt = log.record(event) { state.withLock { $0.receipt = receipt } }
  }
}
