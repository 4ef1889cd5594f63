import HTTP1Client
import HostEnvironment
import KubeAPI
import Logging
import Synchronization

/// Lets one of several replicas of a component work, and the next when that one is gone.
///
/// The right to work is a Lease object. Its holder renews it; the others watch the clock *of their own*
/// since they last saw it change, so clocks need not agree. A holder that can't renew in time stops before
/// anybody else starts, and ``LeaderTerm`` stops its late writes.
/// Source: Kubernetes, "Leases", and the defaults of its components.
public struct LeaderElection: Sendable {
  /// The lease and its times; the defaults are those of Kubernetes' components.
  public struct Settings: Sendable, Equatable {
    /// False: no lease; the work begins at once. For components that surely run once.
    public var isEnabled = true
    public var namespace = "kube-system"
    public var name: String
    /// How long the others wait after they last saw the holder renew.
    public var leaseDuration = Duration.seconds(15)
    /// How long the holder tries to renew before it stops its work.
    public var renewDeadline = Duration.seconds(10)
    /// Between two attempts to take or renew the lease.
    public var retryPeriod = Duration.seconds(2)

    public init(name: String) { self.name = name }

    /// Times that an operator chose are kept as they are.
    fileprivate var mayStretch: Bool {
      let defaults = Settings(name: name)
      return leaseDuration == defaults.leaseDuration && renewDeadline == defaults.renewDeadline
    }

    /// What is wrong with the times, in Kubernetes' words; nil if nothing is.
    public var problem: String? {
      if leaseDuration <= renewDeadline {
        return "leaseDuration must be greater than renewDeadline"
      }
      if retryPeriod <= .zero { return "retryPeriod must be greater than zero" }
      // The pause may be stretched by this, where Kubernetes' is.
      if renewDeadline <= retryPeriod * 1.2 {
        return "renewDeadline must be greater than retryPeriod*JitterFactor"
      }
      return nil
    }
  }

  private let settings: Settings
  /// Who this replica is: unlike any other, this process's earlier lives included.
  private let identity: String
  private let client: APIClient
  private let log: Logger
  private let memory: LeaseMemory = LeaseMemory()

  private var stretch: Int { settings.mayStretch ? memory.stretch.withLock { $0.factor } : 1 }
  private var renewDeadline: Duration { settings.renewDeadline * stretch }
  private var leaseSeconds: Value { Value((settings.leaseDuration * stretch).components.seconds) }
  private var name: String { settings.name }
  private var namespace: String { settings.namespace }

  public init(_ settings: Settings, identity: String, client: APIClient, log: Logger) {
    self.settings = settings
    self.identity = identity
    self.client = client
    self.log = log
  }

  /// Waits until this replica leads, then runs `work`, which is cancelled when leadership is lost.
  ///
  /// Returns when `work` has ended; the caller may run again. On cancellation the lease is given up, so that
  /// the next replica needn't wait for its end.
  public func run(_ work: @escaping @Sendable () async -> Void) async {
    guard settings.isEnabled else { return await work() }
    let isLeading = LeadershipFlag()
    ComponentMetrics.shared.follow(
      .init("leader_election_master_status", "1 if this replica is the leader."),
      [("name", settings.name)]
    ) { isLeading.value.load(ordering: .relaxed) ? 1 : 0 }
    var seen: (version: String, at: MonotonicTime)?
    // A server that is about to start is asked more often at first.
    var backoff = Backoff(first: .milliseconds(50), last: settings.retryPeriod)
    var renewed = MonotonicTime.now
    while !Task.isCancelled {
      // The lease runs from the question on, however late the answer comes.
      renewed = MonotonicTime.now
      let known = seen
      let (outcome, found) =
        await within(renewDeadline) {
          var seen = known
          let outcome = await acquire(&seen, beginsTerm: true)
          return (outcome, seen)
        } ?? (.failed, known)
      seen = found
      if outcome == .held { break }
      try? await Task.pause(for: outcome == .failed ? backoff.next() : settings.retryPeriod)
    }
    if Task.isCancelled { return }
    log.info("leading", metadata: ["lease": "\(name)", "identity": "\(identity)"])
    isLeading.value.store(true, ordering: .relaxed)
    defer { isLeading.value.store(false, ordering: .relaxed) }
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await LeaseMemory.$current.withValue(memory) { await work() } }
      group.addTask { [renewed] in await self.keepRenewing(since: renewed) }
      await group.next()
      group.cancelAll()
    }
    // This task may be cancelled, and giving up the lease must happen all the same.
    await Task { _ = await within(.seconds(3)) { await release() } }.value
  }

  /// Returns when leadership is lost or the task cancelled.
  ///
  /// - Parameter start: when the lease was asked for.
  private func keepRenewing(since start: MonotonicTime) async {
    var renewed = start
    while !Task.isCancelled {
      try? await Task.pause(for: settings.retryPeriod)
      let asked = MonotonicTime.now
      // A server that doesn't answer must not keep this replica working past its deadline.
      let outcome = await within(renewDeadline - (asked - renewed)) {
        var ignored: (version: String, at: MonotonicTime)?
        return await acquire(&ignored, beginsTerm: false)
      }
      switch outcome {
      case .held:
        renewed = asked
        memory.stretch.withLock { $0.renewed(after: MonotonicTime.now - asked) }
      case .taken:
        log.error("leadership lost: another replica took the lease", metadata: ["lease": "\(name)"])
        return
      case .failed, nil:
        guard MonotonicTime.now - renewed >= renewDeadline else { continue }
        memory.stretch.withLock { $0.missedDeadline() }
        log.error("leadership lost: the lease could not be renewed", metadata: ["lease": "\(name)"])
        return
      }
    }
  }

  private enum Outcome { case held, taken, failed }

  /// Takes or renews the lease, if no other holds it.
  private func acquire(
    _ seen: inout (version: String, at: MonotonicTime)?, beginsTerm: Bool
  ) async -> Outcome {
    // A renewal is one request: the update fails if anybody else has written since.
    let previous = memory.written.withLock { $0.take() }
    do {
      var lease: Value
      do {
        if let previous {
          lease = previous
        } else {
          lease = try await client.get(.leases, namespace: namespace, name: name)
        }
      } catch let error as StatusError where error.code == 404 {
        memory.note(try await client.create(.leases, namespace: namespace, newLease()))
        return .held
      }
      let holder = lease["spec"]["holderIdentity"].string ?? ""
      if holder != identity && !holder.isEmpty {
        let version = lease["metadata"]["resourceVersion"].string ?? ""
        if seen?.version != version { seen = (version, MonotonicTime.now) }
        memory.stretch.withLock { $0.reset() }
        let granted = Duration.seconds(lease["spec"]["leaseDurationSeconds"].int ?? 0)
        guard MonotonicTime.now - seen!.at > max(settings.leaseDuration, granted) else { return .taken }
      }
      var spec = lease["spec"]
      // Also after this replica's own last term, whose late writes the new one knows nothing of.
      if beginsTerm || holder != identity { spec.set("acquireTime", to: Value(Timestamp.now.microDescription)) }
      if holder != identity {
        spec.set("leaseTransitions", to: Value((spec["leaseTransitions"].int ?? 0) + 1))
      }
      spec.set("holderIdentity", to: Value(identity))
      spec.set("leaseDurationSeconds", to: leaseSeconds)
      spec.set("renewTime", to: Value(Timestamp.now.microDescription))
      lease.set("spec", to: spec)
      memory.note(try await client.update(.leases, lease))
      return .held
    } catch let error as StatusError where previous != nil && [404, 409].contains(error.code) {
      return await acquire(&seen, beginsTerm: beginsTerm)
    } catch {
      return .failed
    }
  }

  private func newLease() -> Value {
    let now = Value(Timestamp.now.microDescription)
    return [
      "kind": "Lease", "apiVersion": "coordination.k8s.io/v1",
      "metadata": ["name": Value(name), "namespace": Value(namespace)],
      "spec": [
        "holderIdentity": Value(identity),
        "leaseDurationSeconds": leaseSeconds,
        "acquireTime": now,
        "renewTime": now, "leaseTransitions": 0,
      ],
    ]
  }

  /// Gives the lease up, if it is still this replica's.
  private func release() async {
    memory.written.withLock { $0 = nil }
    guard var lease = try? await client.get(.leases, namespace: namespace, name: name),
      lease["spec"]["holderIdentity"].string == identity
    else { return }
    var spec = lease["spec"]
    spec.set("holderIdentity", to: "")
    lease.set("spec", to: spec)
    _ = try? await client.update(.leases, lease)
  }
}

/// Whether this process leads, for who reads its metrics.
private final class LeadershipFlag: Sendable {
  let value = Atomic(false)
}

/// What a replica remembers from one request, and one term, to the next.
final class LeaseMemory: Sendable {
  /// That of the election for whose winner this task works.
  @TaskLocal static var current: LeaseMemory?

  /// The lease as this replica last wrote it.
  let written: Mutex<Value?> = Mutex(nil)
  let stretch: Mutex<LeaseStretch> = Mutex(LeaseStretch())
  let term: Mutex<LeaderTerm?> = Mutex(nil)

  func note(_ lease: Value) {
    written.withLock { $0 = lease }
    term.withLock { $0 = LeaderTerm(of: lease) }
  }
}
