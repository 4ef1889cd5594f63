import HTTP1Client
import HostEnvironment
import NIOCore
import NIOSSL
import Primitives
import TLSTrust

/// The request of an `httpGet` probe or hook, which follows redirects as long as they stay on its host.
struct HTTPHandlerRequest: Sendable {
  enum Limits {
    /// The length of a chain of redirects, with the first request.
    static let requests: Int = 10
    /// About the time after which the kernel gives up.
    static let connection: Duration = .seconds(120)
  }

  var target: HTTPTarget
  private(set) var headers: [(name: String, value: String)]
  /// kubelet offers HTTP/2 in probes, but not in hooks.
  var offersHTTP2: Bool = false
  /// Whether the manifest sets `Referer`. Redirects then leave the header alone.
  private let hasOwnReferer: Bool

  init(_ get: ContainerHandler.HTTPGet, address: String, port: Int, userAgent: String) {
    // Of a whole URL in `path`, only the path and the query count.
    let path: String = HandlerRunner.requestTarget(String(Self.split(get.path).path))
    target = HTTPTarget(isSecure: get.isSecure, host: get.host ?? address, port: port, path: path)
    let given: [String] = get.headers.map { $0.name.lowercased() }
    hasOwnReferer = get.headers.contains { $0.name.lowercased() == "referer" && !$0.value.isEmpty }
    let defaults: [(name: String, value: String)] = [
      ("User-Agent", userAgent), ("Accept", "*/*"), ("Connection", "close"),
    ]
    headers = get.headers.map { ($0.name, $0.value) }
    headers += defaults.filter { !given.contains($0.name.lowercased()) }
    headers.removeAll { $0.value.isEmpty && ["user-agent", "accept", "host"].contains($0.name.lowercased()) }
  }

  /// Returns the last response once its head has come. `target` is then the last one that was tried.
  mutating func send(until deadline: MonotonicTime) async throws -> IncomingResponse {
    if let header = headers.first(where: { $0.value.utf8.contains { $0 < 0x20 && $0 != 0x09 } }) {
      throw HandlerRunner.HookFailure(description: "net/http: invalid header field value for \"\(header.name)\"")
    }
    for _ in 0..<Limits.requests {
      let response: IncomingResponse = try await sendOnce(timeout: max(deadline - .now, .milliseconds(1)))
      guard follow(status: response.status, location: response.header("location") ?? "") else { return response }
    }
    throw HandlerRunner.HookFailure(description: "stopped after \(Limits.requests) redirects")
  }

  /// Becomes the request that a redirect asks for. Returns false if the response is final.
  mutating func follow(status: Int, location: String) -> Bool {
    guard [301, 302, 303, 307, 308].contains(status), !location.isEmpty else { return false }
    let (origin, path) = Self.split(location)
    var next: HTTPTarget = target
    if !origin.isEmpty {
      let scheme: String = origin.hasPrefix("//") ? (target.isSecure ? "https:" : "http:") : ""
      guard let named = HTTPTarget(scheme + origin), named.host == target.host else { return false }
      if scheme.isEmpty { removeHeader("host") }
      next = named
    }
    next.path = HandlerRunner.requestTarget(Self.resolve(path, against: next.path))
    if !hasOwnReferer {
      removeHeader("referer")
      // A URL that was encrypted must not be sent in the clear (RFC 9110, section 10.1.3).
      if next.isSecure || !target.isSecure { headers.append(("Referer", "\(target)")) }
    }
    target = next
    return true
  }

  /// Switches to plain HTTP, without the credentials that were meant to be encrypted.
  mutating func dropTLS() {
    target.isSecure = false
    removeHeader("authorization")
  }

  private mutating func removeHeader(_ name: String) { headers.removeAll { $0.name.lowercased() == name } }

  private func sendOnce(timeout: Duration) async throws -> IncomingResponse {
    // A probe checks that the server answers, not its identity.
    let tls: TLSConfiguration? = target.isSecure ? .client(verifies: false) : nil
    var settings = HTTPConnectionPool.Settings(host: target.host, port: target.port, tls: tls)
    settings.connectTimeout = TimeAmount(min(timeout, Limits.connection))
    settings.idleConnections = 0
    if offersHTTP2, target.isSecure {
      settings.tls?.applicationProtocols = HTTP2Adapter.protocols
      settings.adapter = { HTTP2Adapter(http1: $0) }
    }
    let pool = try HTTPConnectionPool(settings: settings)
    let request = OutgoingRequest(method: "GET", target: target.path, headers: headers)
    // Connecting ignores cancellation, so it gets a task that a cancelled hook can leave behind.
    let (responses, sink) = AsyncThrowingStream<IncomingResponse, any Error>.makeStream()
    let exchange = Task {
      do {
        sink.yield(try await pool.send(request, headTimeout: TimeAmount(timeout), isRepeatable: false))
      } catch {
        sink.finish(throwing: error)
      }
    }
    defer { exchange.cancel() }
    if let response = try await within(timeout, { try await responses.first { _ in true } }) ?? nil { return response }
    try Task.checkCancellation()
    throw HTTPClientError(.timedOut, "no response within \(timeout)")
  }

  /// Waits for the end of the body, or for its first `limit` bytes. Returns nil if the deadline comes first.
  static func body(of response: IncomingResponse, limit: Int, until deadline: MonotonicTime) async throws -> String? {
    try await within(max(deadline - .now, .milliseconds(1))) {
      var bytes: [UInt8] = []
      do {
        for try await piece in response.body {
          bytes += piece
          if bytes.count >= limit { break }
        }
      } catch let error where error.firstCause(NIOSSLError.self) == .uncleanShutdown {
        // Many simple servers end a body by closing the socket, without TLS's closing alert.
      }
      return String(decoding: bytes.prefix(limit), as: UTF8.self)
    }
  }

  /// Splits a URL before its path. The origin of a relative URL is empty.
  private static func split(_ url: String) -> (origin: Substring, path: Substring) {
    let scheme: Substring = url.prefix { $0.isLetter }
    let prefix: String = scheme.isEmpty ? "//" : "\(scheme)://"
    guard url.hasPrefix(prefix), !url.hasPrefix("///") else { return ("", url[...]) }
    let path: Substring = url.dropFirst(prefix.count).drop { !"/?#".contains($0) }
    return (url[..<path.startIndex], path)
  }

  /// Resolves a path and query as RFC 3986, section 5.2, says.
  private static func resolve(_ reference: Substring, against base: String) -> String {
    let path: Substring = reference.prefix { $0 != "?" && $0 != "#" }
    let basePath: Substring = base.prefix { $0 != "?" }
    if path.isEmpty { return "\(basePath)\(reference)" }
    var segments: [Substring] = basePath.split(separator: "/", omittingEmptySubsequences: false).dropLast()
    if path.hasPrefix("/") { segments = [] }
    let steps: [Substring] = path.split(separator: "/", omittingEmptySubsequences: false)
    for step in steps where step != "." {
      if step != ".." { segments.append(step) } else if segments.count > 1 { segments.removeLast() }
    }
    if steps.last == "." || steps.last == ".." { segments.append("") }
    return "\(segments.joined(separator: "/"))\(reference[path.endIndex...])"
  }
}
