import HTTP1Client
import NIOCore
import NIOSSL
import Primitives
import Synchronization

/// The connections of one pull to one endpoint, and to the token and blob servers that the endpoint refers to.
final class RegistryTransport: Sendable {
  enum Limits {
    /// Redirects that one request may follow.
    static let redirects = 10
    static let headTimeout = TimeAmount.seconds(30)
    /// The maximum retries when a server is busy, and the delay before the first retry. The delay doubles each time.
    static let retries: Int = 4
    static let retryMilliseconds: Int = 100
    /// The longest `Retry-After` that a pull waits for. Longer ones are left to the pod's back-off.
    static let retryAfterSeconds: Int = 10
  }

  /// A response, and the URL that returned it.
  typealias Answer = (response: IncomingResponse, url: HTTPTarget)

  private let endpoint: RegistryEndpoint
  private let proxies: ProxySettings
  /// Connections by origin.
  private let pools = Mutex<[String: HTTPConnectionPool]>([:])

  init(_ endpoint: RegistryEndpoint, proxies: ProxySettings) {
    self.endpoint = endpoint
    self.proxies = proxies
  }

  func close() { for pool in pools.withLock({ Array($0.values) }) { pool.close() } }

  /// Sends a request and follows redirects, but never from TLS to plain HTTP.
  ///
  /// - Parameters:
  ///   - confidential: headers that are sent only to the origin of `start`, since a redirect may lead to any server.
  ///   - form: makes it a POST, which follows no redirect.
  /// - Throws: ``ConnectionFailure``, ``ImageError``.
  func send(
    _ method: String = "GET", to start: HTTPTarget, headers: [(name: String, value: String)],
    confidential: [(name: String, value: String)], form: String? = nil
  ) async throws -> Answer {
    var url = start
    for _ in 0...Limits.redirects {
      // A signed URL's signature covers the host as written in the URL, which omits the scheme's default port.
      var fields: [(name: String, value: String)] = [("host", url.authority), ("user-agent", "martlet")]
      fields += headers
      if url.origin == start.origin {
        fields.removeAll { field in confidential.contains { $0.name == field.name } }
        fields += confidential
      }
      let request = OutgoingRequest(
        method: form == nil ? method : "POST", target: url.path, headers: fields, body: Array((form ?? "").utf8))
      let response = try await sendRetrying(request, to: url)
      guard form == nil, [301, 302, 303, 307, 308].contains(response.status) else { return (response, url) }
      guard let next = response.header("location").flatMap({ Self.resolve($0, against: url) }) else {
        throw ImageError(.unavailable, "\(url.authority) redirects without a valid URL; check the server's setup")
      }
      guard next.isSecure || !url.isSecure else {
        throw ImageError(
          .unavailable,
          "\(url.authority) redirects from TLS to plain HTTP at \(next.authority); "
            + "a reverse proxy in front of a registry must set X-Forwarded-Proto")
      }
      url = next
    }
    throw ImageError(.unavailable, "\(start.authority) redirects too many times; check the server's setup")
  }

  /// The URL that a `Location` names, which may be relative. Source: RFC 3986, section 5.2.
  static func resolve(_ location: String, against base: HTTPTarget) -> HTTPTarget? {
    if location.hasPrefix("//") { return HTTPTarget((base.isSecure ? "https:" : "http:") + location) }
    let path = location.prefix { $0 != "?" && $0 != "#" }
    if location.isEmpty || path.prefix(while: { $0 != "/" }).contains(":") { return HTTPTarget(location) }
    let basePath = base.path.prefix { $0 != "?" }
    if path.isEmpty { return HTTPTarget("\(base.origin)\(basePath)\(location)") }
    var segments =
      path.hasPrefix("/") ? [] : basePath.split(separator: "/", omittingEmptySubsequences: false).dropLast()
    let steps = path.split(separator: "/", omittingEmptySubsequences: false)
    for step in steps where step != "." {
      if step != ".." { segments.append(step) } else if segments.count > 1 { segments.removeLast() }
    }
    if steps.last == "." || steps.last == ".." { segments.append("") }
    return HTTPTarget("\(base.origin)\(segments.joined(separator: "/"))\(location[path.endIndex...])")
  }

  private func sendRetrying(_ request: OutgoingRequest, to url: HTTPTarget) async throws -> IncomingResponse {
    for attempt in 0..<Limits.retries {
      let response = try await send(request, to: url)
      let seconds = max(0, response.header("retry-after").flatMap { Int($0) } ?? 0)
      guard [408, 429, 500, 502, 503, 504].contains(response.status), seconds <= Limits.retryAfterSeconds else {
        return response
      }
      let delay: Int = backoffDelay(first: Limits.retryMilliseconds, doublings: attempt, last: .max)
      try await Task.sleep(for: .milliseconds(max(seconds * 1_000, delay)))
    }
    return try await send(request, to: url)
  }

  private func send(_ request: OutgoingRequest, to url: HTTPTarget) async throws -> IncomingResponse {
    let proxy = proxies.proxy(for: url)
    do {
      let response = try await pool(url, proxy).send(request, headTimeout: Limits.headTimeout, isRepeatable: true)
      if proxy != nil, response.status == 407 {
        throw HTTPClientError(.cannotConnect, "status 407", cause: HTTPProxy.Refusal(status: 407))
      }
      return response
    } catch let error as HTTPClientError {
      throw ConnectionFailure(error.reason, url: url, proxy: proxy)
    }
  }

  private func pool(_ url: HTTPTarget, _ proxy: HTTPProxy?) async throws -> HTTPConnectionPool {
    if let known = pools.withLock({ $0[url.origin] }) { return known }
    // Creating a pool blocks: it reads the system's and the endpoint's CA files, and waits for name servers.
    let made = try await ImageStore.onThread { [endpoint] () -> HTTPConnectionPool in
      var settings = HTTPConnectionPool.Settings(
        host: url.host, port: url.port, tls: url.isSecure ? try endpoint.tls.configuration() : nil)
      settings.proxy = proxy
      let peer = proxy?.address ?? url
      settings.addresses = HostLookup.addresses(of: peer.host, port: peer.port)
      if settings.addresses.isEmpty { throw ConnectionFailure(.unknownHost, url: url, proxy: proxy) }
      settings.connectTimeout = TimeAmount(endpoint.connectTimeout)
      do { return try HTTPConnectionPool(settings: settings) } catch {
        throw ImageError(.configuration, "the client certificate and its key can't be used; check that they are a pair")
      }
    }
    return pools.withLock { pools in
      if let known = pools[url.origin] { return known }
      pools[url.origin] = made
      return made
    }
  }
}
