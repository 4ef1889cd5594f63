import Compression
import EtcdWire
import HTTP2
import MVCC
import NIOCore
import NIOHTTP1
import NIOPosix
import Primitives
import Prometheus
import Replica

/// etcd's plain HTTP endpoints: version, health checks and metrics, and the way to the JSON gateway.
///
/// Sources: etcd `server/etcdserver/api/etcdhttp`.
struct Endpoints {
  unowned let server: EtcdListener
  let front: any ReplicaFront
  let loop: ServerLoop
  /// Whether the port is for observers, who see nothing of the data.
  let isForMetrics: Bool
  /// Whether the connection is a guest's.
  var isGuest: Bool = false
  /// Whether the connection is TCP without TLS.
  var isPlainTCP: Bool = true
  var socket: ClientSocket?

  /// Bytes of the largest request body taken: JSON's base 64 takes a third more than the bytes, and names some more.
  var largestBody: Int { 2 * loop.settings.maxRequestBytes + EtcdServerLimits.httpBodyBytes }

  var servesGateway: Bool { !isForMetrics && loop.settings.servesGateway }

  /// A trusted process may send a request for somebody else: a browser for a web page, the API server for a user of
  /// `pods/proxy`.
  func isFromGuest(_ request: HTTPRequestHead) -> Bool {
    if isGuest { return true }
    return !loop.settings.protectedPrefixes.isEmpty
      && ["origin", "x-forwarded-for", "x-forwarded-uri"].contains { request.headers.contains(name: $0) }
  }

  /// Why `WebAccess` refuses a request. Scrapers reach a port for metrics by any name, as in etcd.
  func webRefusal(of request: HTTPRequestHead) -> WebAccess.Refusal? {
    loop.settings.webAccess.refusal(of: request.headers, checksHost: isPlainTCP && !isForMetrics)
  }

  private func crossOrigin(for exchange: any EndpointExchange) -> HTTPHeaders {
    loop.settings.webAccess.narrowed(GatewayCall.crossOrigin, for: exchange.request)
  }

  func refuseBody(_ exchange: any EndpointExchange) {
    reply(exchange, .payloadTooLarge, "Request Entity Too Large\n")
  }

  static let versions = """
    {"etcdserver":"\(EtcdServerSettings.reportedVersion)",\
    "etcdcluster":"\(EtcdServerSettings.reportedClusterVersion)"}
    """

  // MARK: Routing

  /// Answers a request.
  ///
  /// - Returns: the call of the JSON gateway that it makes, if it does. Keep it until it is answered, and cancel it
  ///   when its client leaves.
  func answer(_ exchange: any EndpointExchange, _ body: [UInt8]) -> GatewayCall? {
    let request = exchange.request
    if let refusal = webRefusal(of: request) {
      reply(exchange, refusal.status, refusal.text)
      return nil
    }
    let parts = request.uri.split(separator: "?", maxSplits: 1, omittingEmptySubsequences: false)
    let path = String(parts.first ?? "")
    let query = parts.count > 1 ? String(parts[1]) : ""
    if servesGateway, path.hasPrefix("/v3/") || path.hasPrefix("/v3beta/") {
      return callGateway(exchange, path, body)
    }
    answer(exchange, path, query)
    return nil
  }

  private func callGateway(_ exchange: any EndpointExchange, _ path: String, _ body: [UInt8]) -> GatewayCall? {
    guard let route = GatewayRoute.find(path[...]) else {
      reply(exchange, .notFound, "Not Found\n")
      return nil
    }
    switch exchange.request.method {
    case .POST:
      let call = GatewayCall(route, exchange, self)
      guard let opening = server.gate.opening else {
        call.start(body)
        return call
      }
      let bound = NIOLoopBound(call, eventLoop: loop.eventLoop)
      opening.hop(to: loop.eventLoop).whenSuccess { bound.value.start(body) }
      return call
    case .OPTIONS: exchange.respond(.ok, crossOrigin(for: exchange), [])
    default: refuseMethod(exchange, allowed: "POST")
    }
    return nil
  }

  private func answer(_ exchange: any EndpointExchange, _ path: String, _ query: String) {
    let method = exchange.request.method
    // A browser asks so before it lets a page of another site ask.
    if method == .OPTIONS, !path.hasPrefix("/v3") { return reply(exchange, .ok, "") }
    let isKnown =
      path == "/livez" || path == "/readyz" || path.hasPrefix("/livez/") || path.hasPrefix("/readyz/")
      || ["/version", "/health", "/metrics", "/debug/vars"].contains(path)
    // As in etcd, HEAD is for the metrics alone.
    guard method == .GET || path == "/metrics" || !isKnown else {
      return refuseMethod(exchange, allowed: "GET")
    }
    switch path {
    case "/debug/vars" where isFromGuest(exchange.request):
      reply(exchange, .forbidden, GuestGate.refusal.message + "\n")
    case "/debug/vars":
      reply(
        exchange, .ok, type: "application/json; charset=utf-8",
        DebugPage.text(front.status, member: "\(front.identity.member)"))
    case "/version": reply(exchange, .ok, type: "application/json", Self.versions)
    case "/health":
      // The old check looks at leader and alarms, and reads unless told not to be linearizable.
      let isSerializable = query.contains("serializable=true")
      if let alarm = activeAlarm(query) {
        health(exchange, "ALARM \(alarm.kind.name)")
      } else if front.status.leader == nil, !isSerializable {
        health(exchange, "RAFT NO LEADER" + (front.status.waitReason.map { ": \($0)" } ?? ""))
      } else if isSerializable {
        health(exchange, nil)
      } else if server.gate.opening != nil {
        health(exchange, "RANGE ERROR:\(Self.notServing)")
      } else {
        probeRead { problem in health(exchange, problem.map { "RANGE ERROR:\($0)" }) }
      }
    case "/livez": checkHealth(exchange, query, Self.left(of: ["serializable_read"], query))
    case "/readyz": checkReadiness(exchange, query, Self.left(of: Self.readinessChecks, query))
    case "/livez/serializable_read": checkHealth(exchange, query, ["serializable_read"])
    case _ where path.hasPrefix("/readyz/") && Self.readinessChecks.contains { path.dropFirst(8) == $0 }:
      checkReadiness(exchange, query, [String(path.dropFirst(8))])
    case "/metrics": metrics(exchange)
    default: reply(exchange, .notFound, "404 page not found\n")
    }
  }

  /// An alarm that makes the member unhealthy, of a kind that the query doesn't exclude.
  private func activeAlarm(_ query: String) -> Alarm? {
    let excluded = Self.excluded(query)
    return front.status.alarms.first { alarm in !excluded.contains { $0 == alarm.kind.name } }
  }

  private static func excluded(_ query: String) -> [Substring] {
    query.split(separator: "&").compactMap { part in
      part.hasPrefix("exclude=") ? part.dropFirst("exclude=".count) : nil
    }
  }

  /// The checks that the query doesn't exclude.
  private static func left(of checks: [String], _ query: String) -> [String] {
    let excluded = Self.excluded(query)
    return checks.filter { check in !excluded.contains { $0 == check } }
  }

  /// In etcd's order.
  private static let readinessChecks = [
    "data_corruption", "serializable_read", "linearizable_read", "non_learner",
  ]

  private static let notServing: String = "the member doesn't serve clients yet"

  /// A member that has just started is alive, and not ready before it has caught up with its cluster and lets clients in.
  private func checkReadiness(_ exchange: any EndpointExchange, _ query: String, _ names: [String]) {
    let isCaughtUp: Bool = front.restrictions.isDisjoint(with: [.catchingUp, .loadingSnapshot])
    if isCaughtUp, server.gate.opening == nil { return checkHealth(exchange, query, names) }
    let problem: String = isCaughtUp ? Self.notServing : "the member is catching up with its cluster"
    check(exchange, query, names.map { ($0, $0.hasSuffix("_read") ? problem : nil) })
  }

  private func checkHealth(_ exchange: any EndpointExchange, _ query: String, _ names: [String]) {
    let status = front.status
    let answer = { (problem: String?) in
      check(
        exchange, query,
        names.map { name in
          switch name {
          case "data_corruption" where status.alarms.contains { $0.kind == .corrupt }:
            (name, "alarm activated: CORRUPT")
          case "linearizable_read": (name, problem.map { status.waitReason ?? $0 })
          case "non_learner" where status.restrictions.contains(.learner):
            (name, "not supported for learner")
          default: (name, nil)
          }
        })
    }
    if names.contains("linearizable_read") { probeRead(answer) } else { answer(nil) }
  }

  /// Asks for a linearizable view and passes on what went wrong, if anything.
  private func probeRead(_ done: @escaping (String?) -> Void) {
    let eventLoop = loop.eventLoop
    let bound = NIOLoopBound(done, eventLoop: eventLoop)
    front.requestRead(
      token: 0, sink: ReadProbe { problem in eventLoop.execute { bound.value(problem) } })
  }

  private func health(_ exchange: any EndpointExchange, _ problem: String?) {
    let responder = loop.responder
    if problem == nil { responder.metrics.healthyAnswers &+= 1 } else { responder.metrics.unhealthyAnswers &+= 1 }
    // The line's end comes with errors alone, as in etcd.
    reply(
      exchange, problem == nil ? .ok : .serviceUnavailable,
      "{\"health\":\"\(problem == nil)\",\"reason\":\(GatewayCall.quoted(problem ?? ""))}"
        + (problem == nil ? "" : "\n"))
  }

  private func check(
    _ exchange: any EndpointExchange, _ query: String, _ checks: [(name: String, problem: String?)]
  ) {
    let type = exchange.request.uri.hasPrefix("/livez") ? "livez" : "readyz"
    let now = Instant.now
    for check in checks {
      loop.responder.metrics.healthChecks.record(type, check.name, isOK: check.problem == nil, at: now)
    }
    let details = checks.map { check in
      check.problem.map { "[-]\(check.name) failed: \($0)\n" } ?? "[+]\(check.name) ok\n"
    }.joined()
    if checks.contains(where: { $0.problem != nil }) {
      return reply(exchange, .serviceUnavailable, details + "\n")
    }
    let isVerbose = query.split(separator: "&").contains { $0 == "verbose" || $0.hasPrefix("verbose=") }
    reply(exchange, .ok, (isVerbose ? details : "") + "ok\n")
  }

  private func metrics(_ exchange: any EndpointExchange) {
    let bound = NIOLoopBound((self, exchange), eventLoop: loop.eventLoop)
    let (front, eventLoop, addMetrics) = (front, loop.eventLoop, loop.settings.addMetrics)
    let isPacked = AcceptEncoding.prefersGzip(exchange.request.headers["accept-encoding"])
    server.collectMetrics().hop(to: eventLoop).flatMap { sums in
      // Half a megabyte of text with `--metrics=extensive`: the loop has calls to answer meanwhile.
      NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) {
        var others: PrometheusText = PrometheusText()
        addMetrics(&others)
        let page = Array((MetricsPage.render(sums, front) + others.text).utf8)
        let packed = isPacked ? GzipWriter.compress(page) : nil
        return (bytes: packed ?? page, isPacked: packed != nil)
      }
    }.whenSuccess { page in
      let (endpoints, exchange) = bound.value
      var headers: HTTPHeaders = ["vary": "Accept-Encoding"]
      if page.isPacked { headers.add(name: "content-encoding", value: "gzip") }
      endpoints.reply(exchange, .ok, type: "text/plain; version=0.0.4; charset=utf-8", headers: headers, page.bytes)
    }
  }

  private func refuseMethod(_ exchange: any EndpointExchange, allowed: String) {
    reply(exchange, .methodNotAllowed, headers: ["allow": allowed], "Method Not Allowed\n")
  }

  private func reply(
    _ exchange: any EndpointExchange, _ status: HTTPResponseStatus,
    type: String = "text/plain; charset=utf-8", headers more: HTTPHeaders = [:], _ text: String
  ) {
    reply(exchange, status, type: type, headers: more, Array(text.utf8))
  }

  private func reply(
    _ exchange: any EndpointExchange, _ status: HTTPResponseStatus, type: String, headers more: HTTPHeaders,
    _ body: [UInt8]
  ) {
    var headers = isForMetrics ? HTTPHeaders() : crossOrigin(for: exchange)
    headers.add(name: "content-type", value: type)
    headers.add(contentsOf: more)
    exchange.respond(status, headers, body)
  }
}

/// Waits for one linearizable read and says what went wrong, if anything.
private final class ReadProbe: ReplySink {
  private let done: @Sendable (String?) -> Void

  init(_ done: @escaping @Sendable (String?) -> Void) { self.done = done }

  func deliver(_ replies: [Reply]) {
    guard let reply = replies.first else { return }
    if case .failed(let error) = reply.outcome { done(GRPCStatus(error).message) } else { done(nil) }
  }
}
