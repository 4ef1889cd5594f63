import Dispatch
import HTTP1Client
import IngressRules
import KubeAPI
import Logging
import NIOCore
import NIOSSL
import Primitives
import ReverseProxy
import TLSTrust

/// Calls external authentication services.
///
/// The node's resolver doesn't know the cluster's names, so Services are looked up in the cache. Other names are resolved
/// here and not by the pool, so that the address that is checked is the one that is called.
actor AuthClient {
  private enum Limits {
    /// Calls under way, for one `auth-url` host.
    static let calls: Int = 1_024
    /// The maximum number of connection pools, and of cached DNS results. `$host` with a wildcard rule lets clients
    /// invent host names.
    static let servers: Int = 256
    /// The maximum number of concurrent DNS lookups, each of which blocks a thread.
    static let lookups: Int = 16
    static let nameLifetime: Duration = .seconds(30)
    /// The most bytes of a response body that are drained. After a longer body the connection can't be reused.
    static let bodyBytes: Int = 64 << 10
  }

  private struct Failure: Error, CustomStringConvertible {
    let description: String
  }

  /// The address or external name of the Service that a host names; nil for other hosts.
  private let service: @Sendable (_ host: String) -> String?
  private let log: Logger
  private var pools: [String: HTTPConnectionPool] = [:]
  private var names: [String: (address: Task<IPAddress?, Never>, expiry: ContinuousClock.Instant)] = [:]
  private var lookups: Int = 0
  private var calls: [String: Int] = [:]
  private var nextWarning: ContinuousClock.Instant = .now

  init(log: Logger, service: @escaping @Sendable (_ host: String) -> String?) {
    self.service = service
    self.log = log
  }

  /// Returns a response with the status 2xx, 401 or 403. Anything else is logged, and gives nil.
  ///
  /// - Parameter server: `auth.server`, with `$host` replaced.
  func send(_ request: OutgoingRequest, to server: HTTPTarget, for auth: ExternalAuth, seconds: Int) async
    -> IncomingResponse?
  {
    let name = auth.server.host
    calls[name, default: 0] += 1
    defer { calls[name] = calls[name].flatMap { $0 > 1 ? $0 - 1 : nil } }
    do {
      guard calls[name] ?? 0 <= Limits.calls else {
        throw Failure(description: "\(Limits.calls) requests already wait for the authentication service")
      }
      let pool = try await pool(for: server, isOwnHost: name == ExternalAuth.ownHost)
      let response = try await pool.send(request, headTimeout: .seconds(Int64(min(seconds, 3_600))), isRepeatable: true)
      _ = try? await within(.seconds(1)) { try await response.body.collect(limit: Limits.bodyBytes) }
      if response.status / 100 == 2 || response.status == 401 || response.status == 403 { return response }
      throw Failure(description: "status \(response.status); expected 2xx, 401 or 403")
    } catch {
      guard !Task.isCancelled, .now >= nextWarning else { return nil }
      nextWarning = .now + .seconds(1)
      log.warning(
        "authentication at {server} failed: {error}", metadata: ["server": "\(server.origin)", "error": "\(error)"])
      return nil
    }
  }

  private func pool(for server: HTTPTarget, isOwnHost: Bool) async throws -> HTTPConnectionPool {
    let inCluster = isOwnHost ? nil : service(server.host.lowercased())
    guard let address = await resolve(inCluster ?? server.host) else {
      throw Failure(description: "cannot resolve the host name")
    }
    guard ExternalAuth.mayCall(address) else {
      throw Failure(description: "\(address) is a loopback or link-local address, which is not allowed")
    }
    // As with backends, the TLS certificates of servers inside the cluster aren't verified.
    let verifies = !isOwnHost && inCluster == nil
    let key = "\(server.origin) \(address) \(verifies)"
    if let pool = pools[key] { return pool }
    let tls: TLSConfiguration = .client(verifies: verifies)
    var settings = HTTPConnectionPool.Settings(host: "\(address)", port: server.port, tls: server.isSecure ? tls : nil)
    settings.serverName = server.host
    // Network policies must see these calls as the controller's too.
    settings.adapter = { _ in PacketMark(BuiltInIngress.packetMark) }
    let pool = try HTTPConnectionPool(settings: settings)
    if pools.count >= Limits.servers { pools.popFirst()?.value.close() }
    pools[key] = pool
    return pool
  }

  private func resolve(_ host: String) async -> IPAddress? {
    if let literal = try? SocketAddress(ipAddress: host, port: 0) { return literal.ip }
    if names[host].map({ $0.expiry < .now }) ?? true, lookups < Limits.lookups {
      if names.count >= Limits.servers { _ = names.popFirst() }
      lookups += 1
      names[host] = (Task { await lookUp(host) }, .now + Limits.nameLifetime)
    }
    return await names[host]?.address.value
  }

  private func lookUp(_ host: String) async -> IPAddress? {
    let address = await withCheckedContinuation { continuation in
      DispatchQueue.global().async {
        continuation.resume(returning: try? SocketAddress.makeAddressResolvingHost(host, port: 0).ip)
      }
    }
    lookups -= 1
    if address == nil { names[host]?.expiry = .now + .seconds(1) }
    return address
  }
}
