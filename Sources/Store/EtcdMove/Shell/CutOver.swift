import EtcdMessages
import EtcdProto
import EtcdTransport
import Logging
import MVCC
import NIOPosix
import Primitives
import Replica

/// One attempt of the leader to cut over. See the essay in `CutOverRules.swift`.
///
/// The store is proved equal to etcd in two steps, so that the slow step doesn't pause writes. Before etcd is fenced,
/// every key is compared with etcd's. Every later revision is replayed without a gap, and the store checks that each
/// record follows from its state. So while etcd is fenced, it is enough to compare revisions, leases and users.
struct CutOver: Sendable {
  let context: MoveContext
  let term: Term
  let etcd: EtcdSource
  let leases: LeaseCopier
  /// The state of the move when the attempt began.
  let state: MoveState

  /// Returns when the cut-over is committed.
  ///
  /// - Throws: if the cut-over failed or its outcome is unknown. The caller must then abort the attempt, which settles
  ///   the outcome.
  func run() async throws {
    context.log.info("cut-over: comparing all keys with etcd's")
    try await checkClusters()
    try await catchUp()
    let keys = try await compareKeys()
    try await copyAuth()
    try await leases.copy(from: etcd, rereadingUpTo: .max)
    try await catchUp()
    try await context.propose(.confirm(attempt: state.attempt), in: term)
    try await within(MoveLimits.confirmTimeout, "not every member has confirmed that it is running") {
      try await waitUntil { try CutOverRules.missing(context.replica.status.members, in: current()).isEmpty }
    }
    context.log.info("cut-over: all keys are equal; fencing etcd", metadata: ["keys": "\(keys)"])
    let start = ContinuousClock.now
    let revision: Int64
    do {
      revision = try await within(MoveLimits.fenceTimeout, "fencing etcd and copying its last changes timed out") {
        try await fenceAndCopy()
      }
    } catch {
      // Only this task could have committed the attempt, so the fence can be lifted without waiting for the log, even
      // if the task was cancelled. If this call fails, the fence is lifted after the abort.
      _ = await Task { await context.callEverywhere { try await $0.alarms(.deactivate, state.fence) } }.value
      throw error
    }
    try await context.propose(.commit(attempt: state.attempt, revision: revision), in: term)
    context.log.info(
      "cut-over: committed; etcd stays fenced",
      metadata: ["revision": "\(revision)", "milliseconds": "\(Int(start.duration(to: .now) / .milliseconds(1)))"])
  }

  /// - Throws: if the attempt has ended.
  @discardableResult
  private func current() throws -> MoveState {
    guard let now = context.state, now.attempt == state.attempt else { throw MoveFailure("the attempt was aborted") }
    return now
  }

  // MARK: Before the fence

  private func checkClusters() async throws {
    let status = context.replica.status
    guard status.alarms.isEmpty, status.restrictions.isEmpty else {
      throw MoveFailure("Martlet has an alarm or is out of space, and could not accept writes")
    }
    if let mismatch = CutOverRules.mismatch(status.members, etcd: try await etcd.members()) {
      throw MoveFailure(mismatch)
    }
    if let alarm = try await etcd.alarms().first {
      throw MoveFailure("etcd has an alarm on member \(NodeID(alarm.memberID)): see 'etcdctl alarm list'")
    }
  }

  private func reach(_ revision: Int64) async throws {
    try await waitUntil {
      try current()
      return context.revision >= revision
    }
  }

  private func catchUp() async throws {
    try await within(MoveLimits.catchUpTimeout, "the store did not catch up with etcd in time") {
      while true {
        let revision = try await etcd.head().revision
        let start = ContinuousClock.now
        try await reach(revision)
        if start.duration(to: .now) <= MoveLimits.lagBeforeFence { return }
      }
    }
  }

  /// Each page is compared at the revision that the store has then: etcd may compact meanwhile.
  ///
  /// - Returns: how many keys were compared.
  private func compareKeys() async throws -> Int {
    var count = 0
    var next: KeyPage.Start? = KeyPage.firstKey
    while let first = next {
      try current()
      let page = try await NIOThreadPool.singleton.runIfActive { try KeyPage(context.replica.view, from: first) }
      do {
        if let difference = page.difference(to: try await etcd.range(page.request).kvs) {
          throw MoveFailure("\(difference): check etcd with 'etcdctl endpoint hashkv --cluster', and start over")
        }
      } catch let error as StoreError where error.code == .compacted {
        try await catchUp()
        continue
      }
      count += page.records.count
      next = page.next
    }
    return count
  }

  /// Copies etcd's users and roles if they changed. That takes a snapshot, the only source of the password hashes.
  private func copyAuth() async throws {
    if try await etcd.hasAuth(context.replica.view.auth) { return }
    context.log.info("cut-over: etcd's users or roles have changed; reading them from a snapshot")
    try await context.propose(.auth(EtcdSnapshot(of: etcd, in: context.directory).auth()), in: term)
  }

  // MARK: Behind the fence

  /// - Returns: etcd's last revision.
  private func fenceAndCopy() async throws -> Int64 {
    try await etcd.alarms(.activate, state.fence)
    let revision = try await etcd.head().revision
    try await reach(revision)
    let listed = Set(try await leases.copy(from: etcd, rereadingUpTo: MoveLimits.leasesReadBehindFence))
    let view = context.replica.view
    if let stray = listed.symmetricDifference(view.leases().map(\.id.rawValue)).min() {
      throw MoveFailure(
        "etcd has keys attached to missing lease \(LeaseID(stray)): delete the keys, or put them without a lease")
    }
    // The alarm doesn't stop changes of users, and anybody may disarm it.
    guard try await etcd.hasAuth(view.auth) else { throw MoveFailure("etcd's users or roles changed meanwhile") }
    guard try await etcd.alarms() == [state.fence], try await etcd.head().revision == revision else {
      throw MoveFailure("etcd's alarms changed meanwhile")
    }
    return revision
  }
}
