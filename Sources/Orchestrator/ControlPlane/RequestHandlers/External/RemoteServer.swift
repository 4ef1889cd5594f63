import HTTP1Client
import KubeAPI
import NIOCore
import NIOSSL
import Primitives
import Synchronization
import TLSTrust

/// Why an OpenID provider or a webhook gave no usable answer, or why a token is refused.
package struct AccessFailure: MessageError, CustomStringConvertible {
  package let description: String
  package var cause: (any Error)?
  /// The HTTP status, where one came.
  var status: Int?

  package init(_ description: String) { self.description = description }

  /// Whether the HTTP status says that a retry may succeed.
  var isTemporary: Bool { status.map { $0 == 429 || $0 >= 500 } ?? false }
}

/// Calls a server that the API server's flags name: an OpenID provider or a webhook. Connections are reused.
package final class RemoteServer: Sendable {
  enum Limits {
    static let answerBytes: Int = 1 << 20
    /// How much of an error's body a message quotes.
    static let shownBytes: Int = 256
    static let redirects: Int = 3
    /// A provider's documents may lie on several hosts.
    static let origins: Int = 8
  }

  package typealias ProxyChoice = @Sendable (HTTPTarget) throws -> HTTPProxy?

  private let tls: TLSConfiguration
  private let serverName: String?
  private let proxy: ProxyChoice
  private let pools: Mutex<[String: HTTPConnectionPool]> = Mutex([:])

  init(tls: TLSConfiguration, serverName: String? = nil, proxy: @escaping ProxyChoice) {
    (self.tls, self.serverName, self.proxy) = (tls, serverName, proxy)
  }

  deinit { pools.withLock { for pool in $0.values { pool.close() } } }

  /// - Parameter bundle: CA certificates in PEM; empty for those of the machine.
  package static func tls(trusting bundle: String) throws -> TLSConfiguration {
    do { return try .client(trusting: bundle, protocols: ["http/1.1"]) } catch {
      throw ConfigurationError(error.description)
    }
  }

  /// Sends a POST, or without a body a GET, which follows redirects to https URLs.
  ///
  /// - Returns: the JSON of a successful answer; null where it is no JSON.
  package func call(
    _ url: HTTPTarget, body: [UInt8] = [], type: String = "application/json", authorization: String? = nil,
    timeout: Duration
  ) async throws(AccessFailure) -> Value {
    var headers: [(name: String, value: String)] = [
      ("user-agent", "martlet-apiserver"), ("accept", "application/json"),
    ]
    if !body.isEmpty { headers.append(("content-type", type)) }
    if let authorization { headers.append(("authorization", authorization)) }
    let request = OutgoingRequest(method: body.isEmpty ? "GET" : "POST", target: "", headers: headers, body: body)
    // A webhook's path may hold a secret, and users see these messages.
    let shown = body.isEmpty ? url.description : url.origin
    let answer: (status: Int, body: [UInt8])?
    do { answer = try await within(timeout) { try await self.exchange(request, url) } } catch {
      throw AccessFailure(shown, cause: error)
    }
    guard let answer else { throw AccessFailure("\(shown) did not answer within \(timeout)") }
    if (200...299).contains(answer.status) { return (try? Value(json: answer.body)) ?? .null }
    let text = String(decoding: answer.body.prefix(Limits.shownBytes), as: UTF8.self).trimmed
    var failure = AccessFailure("\(shown) answered \(answer.status): \(text)")
    failure.status = answer.status
    throw failure
  }

  private func exchange(_ request: OutgoingRequest, _ url: HTTPTarget) async throws -> (status: Int, body: [UInt8]) {
    var (request, url) = (request, url)
    for _ in 0...Limits.redirects {
      request.target = url.path
      request.headers = request.headers.filter { $0.name != "host" } + [("host", url.authority)]
      let response = try await pool(for: url).send(request, isRepeatable: true)
      guard request.method == "GET", (301...308).contains(response.status),
        let next = response.header("location").flatMap(url.following), next.isSecure
      else { return (response.status, try await response.body.collect(limit: Limits.answerBytes)) }
      url = next
    }
    throw AccessFailure("more than \(Limits.redirects) redirects")
  }

  private func pool(for url: HTTPTarget) throws -> HTTPConnectionPool {
    try pools.withLock { pools in
      if let known = pools[url.origin] { return known }
      var settings = HTTPConnectionPool.Settings(host: url.host, port: url.port, tls: url.isSecure ? tls : nil)
      (settings.serverName, settings.proxy) = (serverName, try proxy(url))
      if pools.count >= Limits.origins { pools.popFirst()?.value.close() }
      let pool = try HTTPConnectionPool(settings: settings)
      pools[url.origin] = pool
      return pool
    }
  }
}
