import HTTPServer
import KubeAPI
import RequestHandlers

/// What a browser's request says of its session and of where it comes from. Pure.
struct BrowserRequest: Sendable {
  /// A WebSocket can't have header fields of its own, so it offers the key as a subprotocol.
  private static let protocolPrefix = "martlet-key."

  let request: HTTPRequest

  init(_ request: HTTPRequest) { self.request = request }

  private var host: String { request.fields["Host"] ?? "" }
  /// The page's address, as the browser knows it.
  var page: String { "https://\(host)/ui/" }
  private var protocols: [String] { request.fields.elements(of: "Sec-WebSocket-Protocol") }

  /// Browsers set `Origin` and `Sec-Fetch-Site` themselves. At least one must be present, and neither may indicate
  /// another origin.
  var isFromOwnOrigin: Bool {
    let verdicts = [
      request.fields["Origin"].map { $0.lowercased() == "https://" + host.lowercased() },
      request.fields["Sec-Fetch-Site"].map { $0 == "same-origin" },
    ]
    return verdicts.contains(true) && !verdicts.contains(false)
  }

  // MARK: The session

  /// The name includes the port, because cookies aren't scoped by port and a machine may run several clusters.
  private var cookieName: String {
    "__Secure-martlet-\(host.split(separator: ":").last.flatMap { UInt16($0) } ?? 443)"
  }

  /// The value of `Set-Cookie`.
  func cookie(_ value: String, for life: Duration) -> String {
    "\(cookieName)=\(value); Path=/ui/; Max-Age=\(life.components.seconds); Secure; HttpOnly; SameSite=Strict"
  }

  var key: String? {
    request.fields["Martlet-Key"]
      ?? protocols.first { $0.hasPrefix(Self.protocolPrefix) }.map { String($0.dropFirst(Self.protocolPrefix.count)) }
  }

  /// The session's secret; nil if the cookie or the key is missing.
  var secret: WebSessions.Secret? {
    let start = cookieName + "="
    let cookies = request.fields.values(of: "Cookie").flatMap { $0.split(separator: ";") }
    guard let key, let cookie = cookies.map({ $0.drop { $0 == " " } }).first(where: { $0.hasPrefix(start) }) else {
      return nil
    }
    return WebSessions.Secret(cookie: String(cookie.dropFirst(start.count)), key: key)
  }

  // MARK: For the router

  /// The request without any credential, and with `/ui` removed from API paths.
  ///
  /// - Throws: 403 for proxy subresources, which would let a page served by a pod into the session.
  func forwarded() throws(StatusError) -> HTTPRequest {
    var forwarded = request
    for name in ["Cookie", "Martlet-Key", "Authorization"] { forwarded.fields[name] = nil }
    let offers = protocols.filter { !$0.hasPrefix(Self.protocolPrefix) }
    forwarded.fields["Sec-WebSocket-Protocol"] = offers.isEmpty ? nil : offers.joined(separator: ", ")
    forwarded.connection.clientCertificate = nil
    let target = request.target
    guard ["api", "apis", "version"].contains(target.segments.dropFirst().first) else { return forwarded }
    guard target.rawPath.hasPrefix("/ui/"),
      let inner = RequestTarget(target.rawPath.dropFirst(3) + (target.rawQuery.isEmpty ? "" : "?" + target.rawQuery))
    else { throw .unknownPath }
    guard RequestInfo(method: request.method, target: inner.withoutWatchPath).subresource != "proxy" else {
      throw StatusError(
        code: 403, reason: .forbidden, message: "browser sessions cannot use proxy endpoints: use kubectl proxy")
    }
    forwarded.target = inner
    return forwarded
  }
}
