import HostEnvironment
import Linux
import Logging
import PeerTransport
import Persistence
import Primitives
import Replica
import SnapshotStorage

/// Carries out a member's `HistoryStartPlan`.
struct HistoryStart {
  /// How long a start waits for peers that it can do without.
  private static let timeout: Duration = .seconds(2)

  let repair: SelfRepair
  let files: HistoryFiles
  private let forceFlag: ForceFlagRecord
  private var configuration: StoreConfiguration { repair.configuration }
  private var log: Logger { repair.log }

  init(_ repair: SelfRepair) {
    self.repair = repair
    files = HistoryFiles(in: repair.configuration.dataDirectory, on: LinuxFileSystem())
    forceFlag = ForceFlagRecord(directory: repair.configuration.dataDirectory, fileSystem: LinuxFileSystem())
  }

  /// Records a start without `--force-new-cluster`, even one that goes no further, so that the flag counts again.
  func noteForceFlag() {
    guard !configuration.forcesNewCluster else { return }
    // A full disk must not keep a member from starting. The next forced start is then refused, which is safe.
    try? forceFlag.turnOff()
  }

  /// Refuses the start of a member that has stood down. `--force-new-cluster` may still make a cluster of its data.
  func checkStandDown() throws {
    guard !configuration.forcesNewCluster, let mark = try files.standDown() else { return }
    throw StartFailure(HistoryAdvice(configuration).stoodDown(because: mark.reason))
  }

  /// Returns the member's guard, whose history is then saved; nil if the member's files were put aside, and must be
  /// opened again.
  ///
  /// - Parameter isOriginal: whether the files are known to be no copy.
  func settle(_ recovered: inout RecoveredReplica, isOriginal: Bool, disk: ReplicaDisk) async throws -> HistoryGuard? {
    let identity: ClusterIdentity = disk.identity
    let saved: ClusterHistory? = try savedHistory(of: identity)
    var plan: HistoryStartPlan = try HistoryStartPlan(
      recovered, disk: disk, saved: saved, drawn: .random(in: 1 ... .max), ownPeerURLs: configuration.ownPeerURLs,
      isForced: configuration.forcesNewCluster, isOriginal: isOriginal)
    if plan.step == .fork(.forceNewCluster) {
      try refuseForgottenFlag(
        plan, own: recovered.roster.members.first { $0.id == identity.member }, isOriginal: isOriginal)
    }
    var history: ClusterHistory = plan.history
    let standing: MemberStanding = MemberStanding(identity, history: history)
    var step: HistoryStartPlan.Step = plan.step
    // A damaged last write may have been acknowledged, and a lone member has nobody to get it back from.
    let hasLostWrite: Bool = recovered.droppedTail != nil && recovered.hasDoubtfulTail && !recovered.hasTornTail
    if step == .proceed, hasLostWrite, isOriginal, plan.peers.isEmpty { step = .fork(.salvage) }
    if let url = plan.formerURL, await repair.runsOriginal(of: standing, at: url) {
      guard plan.peers.isEmpty else {
        throw StartFailure(HistoryAdvice(configuration).copy(of: identity.member, at: url))
      }
      step = .fork(.copy)
    } else if let url = plan.formerURL, !plan.peers.isEmpty, !Supervision.isSupervised {
      warnOfMove(of: identity.member, from: url)
    }
    switch step {
    case .proceed: break
    case .fork(let cause): history = try await fork(&recovered, &plan, by: cause, disk)
    case .rejoin(let mustWait): if try await rejoin(plan, as: standing, mustWait: mustWait, disk) { return nil }
    }
    if plan.mayRepeatTerms, await barrier(from: plan.peers, as: standing) == nil {
      do { try plan.skipTerms(of: &recovered, count: .random(in: HistoryStartPlan.skippedTerms), disk: disk) } catch {
        throw StartFailure("cannot prepare a copied log for an election", cause: error)
      }
    }
    if configuration.forcesNewCluster {
      do { try forceFlag.turnOn() } catch { throw StartFailure("cannot record --force-new-cluster", cause: error) }
    }
    // A full disk must not keep a member from starting, and `HistoryKeeper` tries again.
    if history != saved { try? files.save(history, of: identity) }
    return plan.makeGuard(
      in: history, process: .random(in: 1 ... .max), electionTimeout: configuration.replica.electionTimeout)
  }

  /// Refuses a `--force-new-cluster` that is left from the last start, if there is a cluster to split from.
  private func refuseForgottenFlag(_ plan: HistoryStartPlan, own: ClusterMember?, isOriginal: Bool) throws {
    // A test copy has its original's record, and runs at another address.
    let isTestCopy: Bool = !isOriginal && own?.formerURL(beside: configuration.ownPeerURLs) != nil
    guard !isTestCopy, try forceFlag.isOn(), try !plan.peers.isEmpty || files.standDown() != nil else { return }
    throw StartFailure(HistoryAdvice.forgottenForceFlag)
  }

  /// Refuses a `--force-new-cluster` that is back after a start without it, while the member's cluster serves.
  private func refuseRepeatedFlag(of standing: MemberStanding, beside quorum: (url: String, position: ClusterPosition))
    async throws
  {
    guard try forceFlag.wasUsed(),
      let own = quorum.position.members.first(where: { $0.id == standing.identity.member }),
      own.formerURL(beside: configuration.ownPeerURLs) == nil
    else { return }
    // A test copy may have kept its original's --initial-cluster.
    for url in own.peerURLs where await repair.runsOriginal(of: standing, at: url) { return }
    throw StartFailure(HistoryAdvice.needlessForceFlag(of: own.id, servingAt: quorum.url))
  }

  /// The log has the id too, and the peers have the rest, so damage to the file loses nothing.
  private func savedHistory(of identity: ClusterIdentity) throws -> ClusterHistory? {
    do { return try files.load(of: identity) } catch {
      guard error.isDamage else { throw error }
      log.warning("taking the history's id from the log: {error}", metadata: ["error": "\(error)"])
      return nil
    }
  }

  private func fork(
    _ recovered: inout RecoveredReplica, _ plan: inout HistoryStartPlan, by cause: ClusterHistory.Cause,
    _ disk: ReplicaDisk
  ) async throws -> ClusterHistory {
    let parent: MemberStanding = MemberStanding(disk.identity, history: plan.history)
    let quorum: (url: String, position: ClusterPosition)? = await barrier(from: plan.peers, as: parent)
    if cause == .forceNewCluster, let quorum { try await refuseRepeatedFlag(of: parent, beside: quorum) }
    let survivor: String? = quorum?.url
    let (history, removed): (ClusterHistory, [ClusterMember])
    do {
      try OwnSnapshots.forget(in: configuration.dataDirectory)
      try files.begin(.alone)
      (history, removed) = try plan.fork(
        &recovered, by: cause, id: .random(in: 1 ... .max), replacesParent: survivor == nil && cause != .copy,
        disk: disk)
    } catch {
      throw StartFailure("cannot create a new cluster from this member", cause: error)
    }
    for member in removed {
      log.warning(
        "removing another member from the cluster (--force-new-cluster)",
        metadata: ["member": "\(member.id)", "name": "\(member.name)"])
    }
    log.warning("this member begins {history}", metadata: ["history": "\(history)"])
    guard let survivor else { return history }
    log.warning(
      """
      the cluster has split: the one that this member came from still serves at {peer}, and goes on. Writes to one of \
      the two never reach the other, so keep its clients away from this member
      """, metadata: ["peer": "\(survivor)"])
    // The other side reports the split when it sees the new history.
    _ = await PeerInquiry.standing(
      at: survivor, showing: MemberStanding(parent.identity, history: history), security: repair.security,
      timeout: Self.timeout)
    return history
  }

  /// Puts the files of a salvaged member aside, if a majority of its peers can replace them.
  private func rejoin(_ plan: HistoryStartPlan, as standing: MemberStanding, mustWait: Bool, _ disk: ReplicaDisk)
    async throws -> Bool
  {
    let peers: [ClusterMember] = plan.peers
    var nextWarning: ContinuousClock.Instant = .now
    while true {
      // The open log keeps every other process from running as this member meanwhile.
      if let barrier = await barrier(from: peers, as: standing)?.position {
        guard repair.ownMember(among: barrier.members) != nil else { throw StartFailure(cause: ReplicaFailure.removed) }
        log.warning("this member's log has lost entries, and a majority of its peers has survived: rejoining them")
        try disk.close()
        try repair.files.lock()
        defer { repair.files.unlock() }
        try repair.putAside(nil, as: .damaged, until: barrier)
        return true
      }
      if !mustWait, await repair.areVotersRunning(among: peers) { return false }
      if .now >= nextWarning {
        nextWarning = .now + .seconds(30)
        let advice: String = await repair.advice(waitingFor: peers, withLogThrough: plan.lastIndex)
        log.warning(
          "this member's log has lost entries; waiting for a majority of its peers {peers}. {advice}",
          metadata: ["peers": "\(peers.flatMap(\.peerURLs).joined(separator: ","))", "advice": "\(advice)"])
      }
      try await Task.pause(for: .milliseconds(500))
    }
  }

  /// Asks all peers at once to prove that they have a quorum without this member.
  private func barrier(from peers: [ClusterMember], as standing: MemberStanding) async -> (
    url: String, position: ClusterPosition
  )? {
    let repair: SelfRepair = repair
    return await withTaskGroup(of: (url: String, position: ClusterPosition)?.self) { group in
      for url in peers.flatMap(\.peerURLs) {
        group.addTask { (try? await repair.barrier(at: url, as: standing, timeout: Self.timeout)).map { (url, $0) } }
      }
      var found: (url: String, position: ClusterPosition)?
      for await answer in group { found = found ?? answer }
      return found
    }
  }

  private func warnOfMove(of member: NodeID, from url: String) {
    // A member's first flags may be left out at later starts.
    guard configuration.ownPeerURLs != ["http://localhost:2380"] else { return }
    log.warning(
      """
      this member's log has it at {former}, where its peers dial it. If it has moved, run 'etcdctl member update {member} \
      --peer-urls {urls}' at a member that serves; if most members have moved, first start them with --peer-hints
      """,
      metadata: [
        "former": "\(url)", "member": "\(member)", "urls": "\(configuration.ownPeerURLs.joined(separator: ","))",
      ])
  }
}
