import Containers
import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import NIOPosix
import PKI
import Primitives
import Synchronization

/// Gets and renews the certificate of one `podCertificate` projection: the shell around ``CertificateRenewal``.
final class CertificateKeeper: Sendable {
  private enum Limits {
    /// The longest sleep, so that a suspended machine or a corrected clock delays no renewal by more.
    static let clockCheck: Duration = .seconds(60)
    /// After this time a request that the watch has never shown counts as lost. The value is kubelet's.
    static let lostRequest: Duration = .seconds(600)
    static let firstRetry: Duration = .seconds(1)
    static let lastRetry: Duration = .seconds(60)
  }

  /// RSA keys are generated one at a time, so that a pod with many of them can't take all processors.
  private static let keyThread: NIOThreadPool = {
    let pool: NIOThreadPool = NIOThreadPool(numberOfThreads: 1)
    pool.start()
    return pool
  }()

  let source: Value
  private let name: String
  private let pod: PodManifest
  private let node: PodIdentity.Node
  private let api: any PodAPI
  private let changed: @Sendable () -> Void
  let renewal: Mutex<CertificateRenewal>
  /// Why the last attempt gave no answer from a signer.
  let failure: Mutex<String?> = Mutex(nil)

  /// - Parameters:
  ///   - name: unique on the node.
  ///   - changed: called when there is a new certificate or a refusal.
  init(
    _ source: Value, name: String, of pod: PodManifest, inherited: PodCredential?, node: PodIdentity.Node,
    api: any PodAPI, changed: @escaping @Sendable () -> Void
  ) {
    (self.source, self.name, self.pod, self.node, self.api, self.changed) = (source, name, pod, node, api, changed)
    renewal = Mutex(CertificateRenewal(inherited: inherited, now: .wallClock()))
  }

  /// Runs until the signer refuses or the task is cancelled.
  func run() async {
    var backoff: Backoff = Backoff(first: Limits.firstRetry, last: Limits.lastRetry)
    // The key outlives a failed attempt, whose request may have been stored although its answer was lost.
    var unused: PodKey?
    var deadline: MonotonicTime?
    while !Task.isCancelled, let wait: Duration = renewal.withLock({ $0.timeToRequest(at: .wallClock()) }) {
      // A wall clock that is set back must not delay the renewal.
      let due: MonotonicTime = min(deadline ?? .now + wait, .now + wait)
      deadline = due
      guard due <= .now else {
        try? await Task.pause(for: min(due - .now, Limits.clockCheck))
        continue
      }
      do {
        let key: PodKey = if let unused { unused } else { try await makeKey() }
        unused = key
        let isAnswered: Bool = try await requestCertificate(for: key)
        unused = nil
        guard isAnswered else { throw PreparationError("the PodCertificateRequest was deleted") }
        backoff.reset()
        deadline = nil
        changed()
      } catch {
        if Task.isCancelled { return }
        note(error)
        try? await Task.pause(for: backoff.next())
      }
    }
  }

  private func makeKey() async throws -> PodKey {
    let type: String = source["keyType"].string ?? ""
    guard let kind: PodKey.Kind = PodKey.Kind(rawValue: type) else {
      throw PreparationError("unknown key type \(quoted(type))")
    }
    guard kind.isSlow, simulatedHost == nil else { return try PodKey(kind) }
    return try await Self.keyThread.runIfActive { try PodKey(kind) }
  }

  /// Waits for the signer's answer. Returns false if the request has vanished without one.
  ///
  /// The wait has no timeout of its own: the control plane deletes a request after half an hour.
  private func requestCertificate(for key: PodKey) async throws -> Bool {
    let (signals, signal) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
    let requests: Informer = node.requests.follow(name) { signal.yield() }
    let clock: Task<Void, Never> = Task {
      repeat { signal.yield() } while (try? await Task.pause(for: Limits.clockCheck)) != nil
    }
    defer {
      clock.cancel()
      node.requests.leave(name)
    }
    let stub: String = Base64.encode(key.stubRequest)
    let began: MonotonicTime = .now
    // The revision of the request; nil until it is known to have been stored.
    var stored: Int64?
    var wasSeen: Bool = false
    for await _ in signals {
      for warning in renewal.withLock({ $0.warnings(at: .wallClock()) }) { announce(warning) }
      guard requests.isSynced else {
        if .now - began >= Limits.clockCheck { throw PreparationError("cannot list PodCertificateRequests") }
        continue
      }
      // The revision is read first: a request that the cache lacks afterwards was deleted, and isn't on its way.
      let revision: Int64 = requests.revision
      let own: [Value] = requests.unordered(index: PodIdentity.Node.byStub, stub)
      if own.contains(where: { isAnswered($0, key) }) { return true }
      if !own.isEmpty {
        wasSeen = true
      } else if wasSeen || stored.map({ $0 <= revision || .now - began > Limits.lostRequest }) == true {
        return false
      } else if stored == nil {
        stored = try await create(stub)["metadata"]["resourceVersion"].string.flatMap { Int64($0) } ?? .max
        failure.withLock { $0 = nil }
      }
    }
    throw CancellationError()
  }

  private func create(_ stub: String) async throws -> Value {
    let name: String = pod.object["spec"]["serviceAccountName"].string ?? "default"
    let account: Value = try await node.client.get(.serviceAccounts, namespace: pod.namespace, name: name)
    let own: Value = try await node.client.get(.nodes, name: node.name)
    return try await node.client.create(
      .podCertificateRequests, namespace: pod.namespace,
      CertificateRenewal.request(for: source, of: pod, account: account, node: own, stub: stub))
  }

  private func isAnswered(_ request: Value, _ key: PodKey) -> Bool {
    let chance: Double = Double.random(in: 0...1, using: &HostRandom.source)
    let answer: CertificateRenewal.Answer = renewal.withLock {
      $0.receive(request, key: key.pem, now: .wallClock(), chance: chance)
    }
    if case .refused(let warning) = answer { announce(warning) }
    return answer != .pending
  }

  private func note(_ error: any Error) {
    guard failure.withLock({ exchange(&$0, with: "\(error)") }) != "\(error)" else { return }
    node.logger.warning(
      "pod {namespace}/{pod}: cannot get a certificate from {signer}: {error}",
      metadata: [
        "namespace": "\(pod.namespace)", "pod": "\(pod.name)", "signer": "\(source["signerName"].string ?? "")",
        "error": "\(error)",
      ])
  }

  private func announce(_ warning: CertificateRenewal.Warning) {
    api.announce(.init(isWarning: true, reason: warning.reason, message: warning.message, container: ""), about: pod)
  }
}
