import EtcdMessages
import EtcdProto
import Logging
import MVCC
import Primitives
import Replica

/// What a member does for the move while it leads.
struct MoveLeader: Sendable {
  private let context: MoveContext
  private let term: Term
  private let leases: LeaseCopier

  init(context: MoveContext, term: Term) {
    self.context = context
    self.term = term
    leases = LeaseCopier(context: context, term: term)
  }

  /// Runs until it is cancelled.
  func run() async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await EtcdFollower(context: context, term: term).run() }
      group.addTask { await liftFences() }
      group.addTask { await coordinate() }
      // Clients are admitted as soon as any of these three checks proves that etcd no longer answers.
      group.addTask { await finish(when: allHaveTakenOver) }
      group.addTask { await finish(when: mostOfEtcdHasExited) }
      group.addTask { await finish(when: etcdStaysWithoutQuorum) }
    }
  }

  /// Lifts the fences of aborted attempts, including a fence that reached etcd after its attempt had given up on the
  /// call.
  private func liftFences() async {
    var checked: (attempt: UInt32, time: ContinuousClock.Instant) = (0, .now)
    await context.repeating("lifting the fence", every: .milliseconds(20)) { etcd in
      guard let state = context.state, state.attempt > 0,
        state.attempt != checked.attempt || checked.time.duration(to: .now) > .seconds(1)
      else { return }
      for alarm in try await etcd.alarms() where state.mayLift(alarm) {
        try await etcd.alarms(.deactivate, alarm)
        context.log.warning("lifted the fence of an aborted cut-over: etcd accepts writes again")
      }
      checked = (state.attempt, .now)
    }
  }

  private func coordinate() async {
    var nextHousekeeping = ContinuousClock.now
    await context.repeating("preparing the cut-over", every: .milliseconds(20)) { etcd in
      guard let state = context.state else { return try await begin(etcd) }
      switch state.phase {
      case .following where CutOverRules.missing(context.replica.status.members, in: state).isEmpty:
        do { try await CutOver(context: context, term: term, etcd: etcd, leases: leases, state: state).run() } catch {
          try Task.checkCancellation()
          try await abort(state, because: "\(error)")
        }
      case .following where nextHousekeeping <= .now:
        try await copyCompaction(etcd)
        try await leases.copy(from: etcd, rereadingUpTo: 0)
        nextHousekeeping = .now + MoveLimits.housekeepingInterval
      // No task of this leader is running this attempt, so abort it.
      case .confirming: try await abort(state, because: "Martlet's leader changed, or lost its quorum")
      default: break
      }
    }
  }

  private func begin(_ etcd: EtcdSource) async throws {
    guard context.replica.status.featureLevel >= .move else { return }
    let source = try await etcd.head().clusterID
    try await context.propose(.begin(source: source, id: .random(in: 1 ... .max)), in: term)
  }

  private func abort(_ state: MoveState, because reason: String) async throws {
    guard context.state?.attempt == state.attempt else { return }
    try await context.propose(.abort(attempt: state.attempt, reason: reason), in: term)
  }

  private func copyCompaction(_ etcd: EtcdSource) async throws {
    let (compacted, revision) = (max(context.replica.view.compactRevision.rawValue, 1), context.revision)
    guard compacted <= revision, let oldest = try await etcd.oldestReadable(of: compacted...revision),
      oldest > max(context.replica.view.compactRevision.rawValue, 1)
    else { return }
    try await context.propose(.compact(oldest), in: term)
  }

  // MARK: Letting clients in

  /// - Parameter isEtcdGone: polled once a majority of the members has taken over etcd's client URLs. Its argument is
  ///   the time when that majority was reached.
  private func finish(when isEtcdGone: (ContinuousClock.Instant) async throws -> Bool) async {
    var majoritySince: ContinuousClock.Instant?
    while (try? await Task.sleep(for: .milliseconds(context.state?.phase == .following ? 50 : 2))) != nil {
      let members = context.replica.status.members
      guard let state = context.state, state.phase == .committed, CutOverRules.hasMajority(members, in: state) else {
        continue
      }
      let since = majoritySince ?? .now
      majoritySince = since
      // A cancelled probe fails like one that got no answer.
      guard (try? await isEtcdGone(since)) == true, !Task.isCancelled else { continue }
      try? await context.propose(.finish, in: term)
    }
  }

  private func allHaveTakenOver(_: ContinuousClock.Instant) -> Bool {
    context.state.map { CutOverRules.missing(context.replica.status.members, in: $0).isEmpty } ?? false
  }

  /// etcd closes its peer port last, so a member whose port refuses connections no longer votes.
  private func mostOfEtcdHasExited(_: ContinuousClock.Instant) async throws -> Bool {
    try await Task.sleep(for: .milliseconds(200))
    guard let electionTimeout = context.etcdElectionTimeout.withLock({ $0 }) else { return false }
    let members = context.etcdPeerURLs.withLock { $0 }
    let exited = await withTaskGroup(of: Bool.self) { group in
      for url in members.compactMap(\.first) { group.addTask { await context.host.isRefused(url) } }
      return await group.reduce(0) { $0 + ($1 ? 1 : 0) }
    }
    guard members.count == context.replica.status.members.count, 2 * exited > members.count else { return false }
    try await Task.sleep(for: electionTimeout * MoveLimits.stepDownElections)
    return true
  }

  private func etcdStaysWithoutQuorum(since start: ContinuousClock.Instant) async throws -> Bool {
    let end = start + MoveLimits.majorityDelay
    try await Task.sleep(until: max(end - MoveLimits.probeTimeout, .now + .milliseconds(200)))
    if await context.callEverywhere({ try await $0.head() }) { return false }
    try await Task.sleep(until: end)
    return true
  }
}
