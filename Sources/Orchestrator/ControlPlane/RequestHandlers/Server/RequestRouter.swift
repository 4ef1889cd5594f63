import HTTPServer
import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Primitives
import Prometheus

/// Takes every request through the filters that all requests share. Every failure becomes a Status.
///
///     authenticate → audit → impersonate → take a seat → authorize → aggregated APIs, discovery, or `ResourceRouter`
///
/// To add a verb or a subresource, start at `ResourceRouter`. To add an admission step, start at `WriteStep`.
package final class RequestRouter: Sendable {
  private let authenticator: Authenticator
  private let authorizer: any Authorizer
  private let nodeAuthorizer: NodeAuthorizer
  private let resources: ResourceRouter
  private let endpoints: any NonResourceEndpoints
  private let aggregation: Aggregation
  private let health: HealthChecks
  private let version: VersionKeeper
  /// For the object counts in `/metrics`.
  private let cache: WatchCache
  private let auditLog: AuditLog
  /// Adds what other parts count to `/metrics`.
  private let addMetrics: @Sendable (inout PrometheusText) -> Void
  private let logger: Logger
  private let metrics = RequestMetrics()
  private let heartbeats: HeartbeatBatcher
  /// Nil where priority and fairness is off: then `maxInFlight` lets requests in.
  private let flows: FlowController?
  private let maxInFlight: MaxInFlightLimiter
  private let bodies: BodyLimiter = BodyLimiter()
  let requestTimeout: Duration

  package init(
    authenticator: Authenticator, authorizer: any Authorizer, nodeAuthorizer: NodeAuthorizer,
    resources: ResourceRouter, endpoints: any NonResourceEndpoints, aggregation: Aggregation, health: HealthChecks,
    version: VersionKeeper, cache: WatchCache, requestTimeout: Duration, flows: FlowController?,
    maxInFlight: MaxInFlightLimiter, heartbeats: HeartbeatBatcher, auditLog: AuditLog,
    addMetrics: @escaping @Sendable (inout PrometheusText) -> Void, logger: Logger
  ) {
    self.auditLog = auditLog
    self.addMetrics = addMetrics
    self.authenticator = authenticator
    self.authorizer = authorizer
    self.nodeAuthorizer = nodeAuthorizer
    self.resources = resources
    self.endpoints = endpoints
    self.aggregation = aggregation
    self.health = health
    self.version = version
    self.cache = cache
    self.requestTimeout = requestTimeout
    self.flows = flows
    self.maxInFlight = maxInFlight
    self.heartbeats = heartbeats
    self.logger = logger
  }

  package func handle(_ request: HTTPRequest) async -> HTTPResponse {
    let target = request.target
    var request = request
    if request.method == "GET" { request.target = request.target.withoutWatchPath }
    let info = RequestInfo(request)
    let key = RequestMetrics.Key(info)
    let start = MonotonicTime.now
    metrics.begin(key)
    let warnings = Warnings()
    let audit = auditLog.policy.isSet ? RequestAudit(request, info, target: target, log: auditLog) : nil
    func audited() async -> HTTPResponse {
      guard let audit else { return await answer(request, info, key, warnings, nil) }
      return await RequestAudit.$current.withValue(audit) { await answer(request, info, key, warnings, audit) }
    }
    var response = HeartbeatBatcher.isHeartbeat(info) ? await heartbeats.handle(audited) : await audited()
    response = response.warning(warnings.all)
    if Task.isCancelled, response.status >= 400 {
      // By its time limit: where the client has gone, nobody hears this.
      response = HTTPResponse(
        .timeout("request did not complete within the allotted timeout"), for: request)
    }
    if let audit {
      response = audit.finish(response, isLongRunning: key.isLongRunning)
      do { try await audit.waitForDisk() } catch { response = HTTPResponse(error, for: request) }
    }
    response = await AnswerEncoding.encode(response, for: request)
    // What one user may read is no other's: nothing in between is to keep it.
    if !response.fields.contains("Cache-Control") {
      response.fields.append("Cache-Control", "no-cache, private")
    }
    let series = metrics.end(key, code: response.status, after: .now - start, scheme: nodeAuthorizer.reader.scheme)
    switch response.body {
    case .bytes: break
    case .stream where info.verb == "list": break
    case .stream(let produce):
      response.body = .stream { [metrics] writer in
        metrics.beginStream(series)
        defer { metrics.endStream(series) }
        try await produce(writer)
      }
    case .upgrade(let framing, let serve):
      response.body = .upgrade(framing) { [metrics] stream in
        metrics.beginStream(series)
        await serve(stream)
        metrics.endStream(series)
      }
    }
    return response
  }

  /// Every failure as a Status.
  private func answer(
    _ request: HTTPRequest, _ info: RequestInfo, _ key: RequestMetrics.Key, _ warnings: Warnings, _ audit: RequestAudit?
  ) async -> HTTPResponse {
    let bodyBytes: Int = request.body.count
    guard bodies.hold(bodyBytes) else { return MaxInFlightLimiter.refusal }
    defer { bodies.release(bodyBytes) }
    do throws(StatusError) {
      // A stream's is its own, or the pod's behind a proxied request.
      if !key.isLongRunning { try Self.checkTimeout(request) }
      let request = try WebSocketToken.moveToHeader(request)
      guard let sender = await authenticator.authenticate(request) else { throw unlessStarting(.unauthorized) }
      try await audit?.noteSender(sender)
      if let node = sender.nodeName {
        let reader: ObjectReader = nodeAuthorizer.reader
        // A server that starts does not know the revocations yet. Its health is no secret.
        if !reader.revocations.isLoaded, info.isResource { try await reader.waitForCache(.zero) }
        if reader.revocations.isRevoked(sender) { throw WorkerRevocations.refusal(of: node) }
      }
      var user = sender
      if let claim = try Impersonation.claim(of: request) {
        user = try await impersonate(claim, for: info, by: sender, audit)
      }
      // A watch has a seat while it starts, other streams have none.
      if let flows, !key.isLongRunning || info.verb == "watch" {
        let route = flows.route(info, by: user)
        let timeout = { min((self.timeLimit(of: request) ?? self.requestTimeout) / 4, Duration.seconds(60)) }
        guard let seat = await route.enter(info, by: user, isCounted: flows.counts(key.isMutating), timeout: timeout)
        else { return route.refusal() }
        defer { route.leave(seat) }
        do throws(StatusError) { return route.marking(try await respond(request, info, user, warnings, audit)) } catch {
          return route.marking(failure(error, of: request))
        }
      }
      if key.isLongRunning || !info.isResource || Self.isVital(info, from: sender) {
        return try await respond(request, info, user, warnings, audit)
      }
      guard maxInFlight.acquire(isMutating: key.isMutating) else { return MaxInFlightLimiter.refusal }
      defer { maxInFlight.release(isMutating: key.isMutating) }
      return try await respond(request, info, user, warnings, audit)
    } catch {
      return failure(error, of: request)
    }
  }

  private func impersonate(
    _ claim: UserInfo, for info: RequestInfo, by sender: UserInfo, _ audit: RequestAudit?
  ) async throws(StatusError) -> UserInfo {
    if version.current.has(.constrainedImpersonation),
      let (user, constraint) = await Impersonation.grant(claim, for: info, to: sender, authorizer)
    {
      audit?.noteImpersonated(user, constraint: constraint)
      return user
    }
    let user: UserInfo = try await Impersonation.grant(claim, to: sender, authorizer)
    audit?.noteImpersonated(user)
    return user
  }

  private func failure(_ error: StatusError, of request: HTTPRequest) -> HTTPResponse {
    if error.code >= 500 {
      logger.warning(
        "request failed",
        metadata: [
          "method": "\(request.method)", "path": "\(request.target.path)",
          "status": "\(error.code)", "message": "\(error.message)",
        ])
    }
    return HTTPResponse(error, for: request)
  }

  /// A server that doesn't know accounts and roles yet can't refuse anybody for good. Clients try again after a 503, at
  /// another server if they know one.
  private func unlessStarting(_ refusal: StatusError) -> StatusError {
    cache.isReady ? refusal : .serviceUnavailable("the server is starting")
  }

  /// Whether a request is let in however busy the server is, be it with webhooks that hang: those by which nodes and
  /// controllers say that they live, and administrators'.
  private static func isVital(_ info: RequestInfo, from sender: UserInfo) -> Bool {
    if sender.groups.contains("system:masters") { return true }
    let isNode = sender.nodeName != nil
    return switch info.resource {
    case "leases": isNode || sender.name.hasPrefix("system:kube-")
    case "nodes": isNode && info.subresource == "status"
    default: false
    }
  }

  private func respond(
    _ request: HTTPRequest, _ info: RequestInfo, _ user: UserInfo, _ warnings: Warnings, _ audit: RequestAudit?
  ) async throws(StatusError) -> HTTPResponse {
    // Only health and metrics are the same at every version. The cache is filled after the version is read.
    if !version.isLoaded, !["livez", "readyz", "healthz", "metrics"].contains(request.target.segments.first) {
      try await nodeAuthorizer.reader.waitForCache(.zero)
    }
    if let answer = health.answer(request.target) ?? (info.path == "/version" ? endpoints.version : nil) {
      audit?.noteAuthorization(of: request, isAllowed: true, reason: "")
      return answer
    }
    if request.target.segments.first == "ui" { return try await endpoints.page(request, of: user) }
    if user.name.hasPrefix("system:bootstrap:") { try OlderBuild.checkJoin(request, to: version.current) }
    let refusal: String?
    if let chain = authorizer.chain {
      let selectors = AuthorizationWebhook.selectors(of: request.target, info)
      let decision = await chain.decide(info, by: user, selectors: selectors, nodes: nodeAuthorizer)
      refusal = decision.refusal(of: info, by: user)
      audit?.noteAuthorization(of: request, isAllowed: refusal == nil, reason: decision.failure ?? decision.reason)
      if let failure = decision.failure { throw unlessStarting(.internalError(failure)) }
    } else {
      refusal = await nodeAuthorizer.refusal(of: info, by: user)
      if let audit, audit.isRecorded {
        audit.noteAuthorization(
          of: request, isAllowed: refusal == nil, reason: refusal == nil ? authorizer.reason(for: info, by: user) : "")
      }
    }
    if let refusal {
      throw unlessStarting(
        .forbidden(
          GroupResource(group: info.group, resource: info.resource),
          name: info.name.isEmpty ? info.selectedName : info.name, why: refusal))
    }
    // Until the cache is first filled, discovery would lack custom resources and aggregated APIs, and clients cache it.
    if !info.isResource, ["apis", "openapi"].contains(request.target.segments.first), cache.revision == .zero {
      try await nodeAuthorizer.reader.waitForCache(.zero)
    }
    if let answer = try await aggregation.answer(request, of: user) { return answer }
    guard info.isResource else {
      let isRead: Bool = info.verb == "get" || info.verb == "head"
      if isRead, info.path == "/metrics/slis" { return health.indicators }
      if isRead, let flows, info.path.hasPrefix("/debug/api_priority_and_fairness/"),
        let page: String = LevelReport.page(request.target, of: flows.reports)
      {
        return .text(200, page)
      }
      if isRead, info.path == "/metrics" {
        metrics.forgetResources(outside: nodeAuthorizer.reader.scheme(), aggregated: Set(aggregation.extensions.keys))
        return metrics.page(objects: cache.counts) { page in
          addMetrics(&page)
          authenticator.addMetrics(to: &page)
          aggregation.metrics.add(to: &page, cache: cache)
          if version.current.has(.structuredAuthenticationConfigurationJWKSMetrics) {
            OpenIDProvider.addMetrics(of: authenticator.external.current?.issuers.map(\.provider) ?? [], to: &page)
          }
          page.buildInfo(version.current)
        }
      }
      return try await endpoints.answer(request, info)
    }
    let lane: String? = bodies.counts(request.body.count) ? resources.resourceWithWebhooks(info) : nil
    guard await bodies.beginDecoding(request.body.count, lane: lane) else { return MaxInFlightLimiter.refusal }
    defer { bodies.endDecoding(request.body.count, lane: lane) }
    guard let header = request.fields[LeaderTerm.header] else {
      return try await resources.dispatch(request, info, user, warnings)
    }
    guard let term = LeaderTerm(header) else {
      throw .badRequest("the header \(LeaderTerm.header) must be a Lease's NAMESPACE/NAME/ACQUIRE-TIME")
    }
    return await WriteFence.$term.withValue(term) {
      do throws(StatusError) { return try await resources.dispatch(request, info, user, warnings) } catch {
        return failure(error, of: request)
      }
    }
  }
}
