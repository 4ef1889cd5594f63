import IngressRules
import KubeAPI
import KubeClient
import Logging
import ReverseProxy
import Synchronization

/// Keeps the proxy's certificates in sync with the Secrets of Ingresses, using three connections for any number of
/// Secrets.
///
/// One list and one watch (`TLSSecret.selector`) bring the Secrets that Ingresses name. The watch has no event for an
/// existing Secret that an Ingress begins to name, so such a Secret is read by name. To keep watch events and reads in
/// one order, an event also just queues a read. The list's content is used only at startup, where it saves a request
/// per Secret.
///
/// An API server that refuses the list (an earlier release, or kube-apiserver without a role for it) is polled.
final class CertificateWatcher: Sendable {
  enum Limits {
    /// Reads under way, each on a connection.
    static let readers: Int = 2
    /// The delay between two reads in one round of polling.
    static let pollingPace: Duration = .milliseconds(20)
  }

  private typealias Certificates = HostCertificates<ProxyServer.Certificate>

  private struct State {
    var certificates: Certificates = Certificates()
    /// True until all Secrets of the initial Ingresses are read.
    var isStarting: Bool = true
    var hasLoggedPolling: Bool = false
  }

  private let proxy: ProxyServer
  private let client: APIClient
  private let log: Logger
  private let secrets: Informer
  private let loaded: @Sendable () -> Void
  private let queue: WorkQueue<ObjectKey> = WorkQueue(firstRetry: .milliseconds(250), lastRetry: .seconds(10))
  private let state: Mutex<State> = Mutex(State())

  /// - Parameter loaded: called when `isLoaded` becomes true.
  init(_ proxy: ProxyServer, client: APIClient, log: Logger, loaded: @escaping @Sendable () -> Void) {
    self.proxy = proxy
    self.client = client
    self.log = log
    self.loaded = loaded
    // `poll` logs a refusal once; the informer would every few seconds.
    var quiet = log
    quiet.logLevel = max(log.logLevel, .error)
    secrets = Informer(.secrets, client: client, labelSelector: TLSSecret.selector, log: quiet) { secret in
      // Other API servers send all Secrets, so keep only the metadata of a Secret that has no key pair.
      if TLSSecret.hasKeyPair(secret) { return secret }
      return ["metadata": secret["metadata"]]
    }
  }

  /// Whether the API server has answered for every Secret that the first Ingresses name.
  var isLoaded: Bool { state.withLock { !$0.isStarting } }

  /// - Parameter ingresses: those that have changed; nil for one that is gone, or not ours.
  func update(_ ingresses: [(key: ObjectKey, ingress: IngressView?)]) {
    var named: Set<ObjectKey> = []
    change { for (key, ingress) in ingresses { named.formUnion($0.update(key, to: ingress)) } }
    // Reread known Secrets too. The Ingress may briefly have named another Secret, and during that time the watch would
    // have skipped changes to this one.
    for key in named { queue.add(key) }
  }

  /// Runs until the task is cancelled.
  ///
  /// - Parameter changed: called with each Secret that has changed, and with nil when any may have.
  func run(changed: @escaping @Sendable (ObjectKey?) -> Void) async {
    secrets.addHandler { change in
      let key = ObjectKey(change.object)
      changed(key)
      var version: String? = AnyObjectView(change.object).resourceVersion
      if case .deleted = change { version = nil }
      if self.state.withLock({ $0.certificates.needs(key, version: version) }) { self.queue.add(key) }
    }
    let (answers, answer) = AsyncStream.makeStream(of: Never.self)
    await withDiscardingTaskGroup { group in
      group.addTask {
        await self.secrets.run {
          self.readUnlisted()
          changed(nil)
          answer.finish()
        } failed: { error in
          guard let refusal = error as? StatusError, refusal.code != 410, refusal.code != 503 else { return }
          self.poll(after: refusal)
          changed(nil)
          answer.finish()
        }
      }
      for await _ in answers {}
      await Reconciler(name: "certificates", queue: queue, workers: Limits.readers, log: log) {
        try await self.read($0)
      }
      .run()
    }
  }

  /// The informer reports no deletion of a Secret that it never had, such as one that was read by its name.
  private func readUnlisted() {
    for key in state.withLock({ Array($0.certificates.named) }) where secrets.get(key) == nil { queue.add(key) }
  }

  /// Runs one round of polling. The informer retries within ten seconds, and its next failure starts the next round.
  private func poll(after refusal: StatusError) {
    let (named, isLogged) = state.withLock { state in
      defer { state.hasLoggedPolling = true }
      return (Array(state.certificates.named), state.hasLoggedPolling)
    }
    if !isLogged {
      log.notice(
        "TLS Secrets are polled while they can't be watched: {error}", metadata: ["error": "\(refusal.message)"])
    }
    for (index, key) in named.enumerated() { queue.add(key, after: Limits.pollingPace * index) }
  }

  private func read(_ key: ObjectKey) async throws {
    let (isNamed, isStarting) = state.withLock { ($0.certificates.needs(key), $0.isStarting) }
    guard isNamed else { return }
    guard URLPath.canAddress(key.name) else { return change { $0.update(secret: key, .missing) } }
    if isStarting, let listed = secrets.get(key) { return take(listed, key) }
    do {
      take(try await client.get(.secrets, namespace: key.namespace, name: key.name), key)
    } catch let error as StatusError where [403, 404, 500].contains(error.code) {
      // 403: it is no TLS Secret. 500: it can't be decrypted. Neither may keep the ports closed.
      change { $0.update(secret: key, error.code == 404 ? .missing : .unusable(version: nil)) }
      if error.code == 500 { throw error }
    }
  }

  private func take(_ secret: Value, _ key: ObjectKey) {
    let version = AnyObjectView(secret).resourceVersion
    guard state.withLock({ $0.certificates.needs(key, version: version) }) else { return }
    var reading = Certificates.Reading.unusable(version: version)
    do {
      let pair = try TLSSecret(secret)
      reading = .valid(ProxyServer.Certificate(chain: pair.chain, key: pair.key), version: version)
    } catch {
      log.warning(
        "namespace {namespace}: {error}",
        metadata: ["msg": "cannot read TLS Secrets", "namespace": "\(key.namespace)", "error": "\(error.message)"])
    }
    change { $0.update(secret: key, reading) }
  }

  private func change(_ body: (inout Certificates) -> Void) {
    let hasLoaded = state.withLock { state in
      body(&state.certificates)
      // Under the lock, so that the proxy gets the changes in their order.
      for (host, certificate) in state.certificates.takeChanges() { proxy.setCertificate(certificate, for: host) }
      guard state.isStarting, state.certificates.isLoaded else { return false }
      state.isStarting = false
      return true
    }
    if hasLoaded { loaded() }
  }
}
