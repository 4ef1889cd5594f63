import HTTPServer
import KubeAPI
import KubeClient
import Logging
import Primitives
import ServiceProxy

/// Where load balancers and probes ask whether the proxy works: kube-proxy's `/healthz` and `/livez`.
struct ProxyHealthPort: Sendable {
  private static let defaultPort = 10_256
  /// The pause between two attempts to get a port that is taken.
  private static let retry = Duration.seconds(2)

  private let address: String
  private let port: Int

  /// - Parameter place: an address with an optional port; an IPv6 address needs brackets before a port. An empty string
  ///   gives nil.
  /// - Throws: `UsageFailure` for anything else.
  init?(_ place: String) throws {
    if place.isEmpty { return nil }
    if IPAddress(place) != nil {
      (address, port) = (place, Self.defaultPort)
      return
    }
    let colon = place.lastIndex(of: ":") ?? place.endIndex
    let host = place[..<colon].filter { $0 != "[" && $0 != "]" }
    guard host.isEmpty || IPAddress(host) != nil, let number = UInt16(place[colon...].dropFirst()) else {
      throw UsageFailure("--healthz-bind-address must be an address and a port such as 0.0.0.0:10256, not '\(place)'")
    }
    (address, port) = (host.isEmpty ? "0.0.0.0" : host, Int(number))
  }

  /// Serves until the task is cancelled. A port that is in use isn't fatal: a proxy that is about to exit may hold it.
  func serve(log: Logger, health: @escaping @Sendable () -> ProxyHealth) async {
    let listener = HTTPListener(address: address, port: port, tls: nil, logger: log) { request in
      guard let (status, body) = health().answer(to: request.target.path, now: .now) else {
        return .text(404, "404 page not found\n")
      }
      return HTTPResponse(
        status: status, fields: ["Content-Type": "application/json", "X-Content-Type-Options": "nosniff"],
        body: .bytes(body.json))
    }
    var hasWarned = false
    while !Task.isCancelled {
      do { return try await listener.run() } catch {
        if !hasWarned {
          log.warning(
            "cannot open the health port at {address}:{port} yet (--healthz-bind-address): {error}",
            metadata: ["address": "\(address)", "port": "\(port)", "error": "\(error)"])
        }
        hasWarned = true
        try? await Task.sleep(for: Self.retry)
      }
    }
  }
}
