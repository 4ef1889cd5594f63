import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Prometheus
import Synchronization

/// Keeps an OpenID provider's discovery document and keys. While the provider is down, the last ones stay in use.
/// Source: OpenID Connect Discovery 1.0, section 4; OpenID Connect Core 1.0, section 10.1.1.
package final class OpenIDProvider: Sendable {
  package enum Limits {
    package static let timeout: Duration = .seconds(10)
    /// Minimum time between two fetches. Anybody can trigger a fetch by sending a token with an unknown key.
    static let pause: Duration = .seconds(1)
    /// How often the keys are fetched, and so how long a key stays accepted after the provider has withdrawn it.
    static let refresh: Duration = .seconds(300)
    static let retry: Duration = .seconds(10)
    static let keys: Int = 100
  }

  /// A provider at the same address keeps its keys when the settings are reloaded.
  package struct Address: Equatable, Sendable {
    let issuer: String
    let discovery: HTTPTarget
    /// In PEM; empty for the machine's CAs.
    let certificateAuthority: String
  }

  private struct State {
    var discovery: Value = .null
    var keys: [WebKey] = []
    /// The hash of the last key set, and the times of the last fetch that ended in `success` and in `failure`.
    var hash: String?
    var times: [String: Timestamp] = [:]
    /// The error of the last fetch, if it failed.
    var failure: AccessFailure?
    /// When the fetch of `keys` began.
    var lastFetch: MonotonicTime = .now
    var nextFetch: MonotonicTime = .now
    /// The fetch under way, which all callers share.
    var fetch: Task<Void, Never>?
    var refresher: Task<Void, any Error>?
  }

  package let address: Address
  package let server: RemoteServer
  private let logger: Logger
  private let state: Mutex<State> = Mutex(State())

  package init(_ address: Address, proxy: @escaping RemoteServer.ProxyChoice, logger: Logger) throws {
    (self.address, self.logger) = (address, logger)
    server = RemoteServer(tls: try RemoteServer.tls(trusting: address.certificateAuthority), proxy: proxy)
  }

  deinit { state.withLock { $0.refresher }?.cancel() }

  /// Fetches the keys now, and again for as long as this object lives.
  package func keepFresh() {
    state.withLock { state in
      guard state.refresher == nil else { return }
      state.refresher = Task.detached { [weak self] in
        while let found = await self?.fetched() {
          try await Task.pause(for: found.failure == nil ? Limits.refresh : Limits.retry)
        }
      }
    }
  }

  func checkSignature(of token: WebToken) async throws(AccessFailure) {
    if state.withLock({ $0.keys }).contains(where: { $0.hasSigned(token) }) { return }
    let asked = MonotonicTime.now
    var found = await fetched()
    // A fetch that was under way already may have missed the token's key.
    if found.failure == nil, found.lastFetch < asked, !found.keys.contains(where: { $0.hasSigned(token) }) {
      found = await fetched()
    }
    if found.keys.contains(where: { $0.hasSigned(token) }) { return }
    throw AccessFailure(
      found.failure.map { "cannot fetch the issuer's keys: \($0)" } ?? "the signature matches no key of the issuer")
  }

  package func discovery() async throws(AccessFailure) -> Value {
    var found = state.withLock { $0 }
    if found.discovery.isNull { found = await fetched() }
    if found.discovery.isNull, let failure = found.failure { throw failure }
    return found.discovery
  }

  package static func endpoint(_ name: String, in discovery: Value) throws(AccessFailure) -> HTTPTarget {
    guard let url = HTTPTarget(discovery[name].string ?? ""), url.isSecure else {
      throw AccessFailure("the discovery document has no https URL as \(name)")
    }
    return url
  }

  static func addMetrics(of providers: [OpenIDProvider], to page: inout PrometheusText) {
    let prefix: String = "apiserver_authentication_jwt_authenticator_jwks_fetch_last_"
    let metrics: ComponentMetrics = ComponentMetrics()
    for provider in providers {
      let state: State = provider.state.withLock { $0 }
      let issuer: (String, String) = ("jwt_issuer_hash", SecretsKeyFile.hash(of: Array(provider.address.issuer.utf8)))
      for (result, time) in state.times {
        metrics.set(
          .init(prefix + "timestamp_seconds", "Time of the last fetch of the issuer's keys, by result."),
          [issuer, ("result", result)], to: Int(time.secondsSinceEpoch))
      }
      guard let hash: String = state.hash else { continue }
      metrics.set(.init(prefix + "key_set_info", "The issuer's keys, by their hash."), [("hash", hash), issuer], to: 1)
    }
    metrics.write(to: &page)
  }

  private func fetched() async -> State {
    let fetch = state.withLock { state in
      let fetch = state.fetch ?? Task.detached { [start = state.nextFetch] in await self.fetch(at: start) }
      state.fetch = fetch
      return fetch
    }
    await fetch.value
    return state.withLock { $0 }
  }

  private func fetch(at start: MonotonicTime) async {
    try? await Task.pause(until: start)
    let began = MonotonicTime.now
    var failure: AccessFailure?
    do throws(AccessFailure) {
      let discovery = try await server.call(address.discovery, timeout: Limits.timeout)
      guard discovery["issuer"].string == address.issuer else {
        throw AccessFailure(
          "\(address.discovery) names the issuer \(discovery["issuer"]), not \(quoted(address.issuer))")
      }
      let url = try Self.endpoint("jwks_uri", in: discovery)
      guard let listed = try await server.call(url, timeout: Limits.timeout)["keys"].array else {
        throw AccessFailure("\(url) is not a JSON Web Key Set")
      }
      let keys = listed.prefix(Limits.keys).compactMap { WebKey($0) }
      let hash: String = SecretsKeyFile.hash(of: Value.array(listed).json)
      state.withLock { ($0.discovery, $0.keys, $0.lastFetch, $0.hash) = (discovery, keys, began, hash) }
      if keys.isEmpty { throw AccessFailure("\(url) has no EC key, and no RSA key of at least 2048 bits") }
    } catch {
      failure = error
    }
    let before = state.withLock { state in
      defer { (state.failure, state.fetch, state.nextFetch) = (failure, nil, .now + Limits.pause) }
      state.times[failure == nil ? "success" : "failure"] = .now
      return state.failure
    }
    guard failure?.description != before?.description else { return }
    guard let failure else { return logger.notice("{issuer} answers again", metadata: ["issuer": "\(address.issuer)"]) }
    logger.warning(
      "cannot fetch the keys of {issuer}: {error}", metadata: ["issuer": "\(address.issuer)", "error": "\(failure)"])
  }
}
