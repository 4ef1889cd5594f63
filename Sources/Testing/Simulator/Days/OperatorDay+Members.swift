import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

// What the shells do around a member's cores: `HistoryStart`, the peer transport and `HistoryKeeper`.

extension OperatorDay {
  // MARK: Starts and ends

  /// Starts the member of a site. It may refuse, or wait for its peers; it then has no process.
  func start(_ site: SimulatedSite, isForced: Bool = false) throws {
    guard site.process == nil, let data = site.data, let files = site.files, isForced || !site.hasStoodDown else {
      return
    }
    note("\(site.url) starts\(isForced ? " with --force-new-cluster" : "")")
    var (recovered, disk): (RecoveredReplica, ReplicaDisk) = try RecoveredReplica.open(
      directory: Self.directory, identity: data.identity, founders: site.flags.members, isJoining: site.flags.isJoining,
      fileSystem: data.disk, logSettings: Self.logSettings)
    var plan: HistoryStartPlan = try HistoryStartPlan(
      recovered, disk: disk, saved: try files.load()?.history, drawn: random.next() | 1, ownPeerURLs: [site.url],
      isForced: isForced, isOriginal: !isForced && !data.isCopy)
    var history: ClusterHistory = plan.history
    let (peers, standing): ([ClusterMember], MemberStanding) = (
      plan.peers, MemberStanding(data.identity, history: history)
    )
    func barrierOfPeers() throws -> ClusterPosition? {
      for peer in peers { if let found = try barrier(at: peer.peerURLs[0], for: site, as: standing) { return found } }
      return nil
    }
    // No action starts an unforced copy beside its original, so nobody answers at `plan.formerURL`.
    switch plan.step {
    case .proceed: break
    case .fork(let cause):
      let replacesParent: Bool = try barrierOfPeers() == nil
      history = try plan.fork(&recovered, by: cause, id: random.next() | 1, replacesParent: replacesParent, disk: disk)
        .history
    case .rejoin(let mustWait):
      let position: ClusterPosition? = try barrierOfPeers()
      guard position != nil || mustWait else { break }
      data.disk.killProcess()
      guard let position else { return note("\(site.url) waits for its peers") }
      try putAside(site, until: position)
      return try start(site)
    }
    if plan.mayRepeatTerms, try barrierOfPeers() == nil {
      let skipped: ClosedRange<UInt64> = HistoryStartPlan.skippedTerms
      try plan.skipTerms(of: &recovered, count: skipped.lowerBound + random.below(UInt64(skipped.count)), disk: disk)
    }
    site.data?.isCopy = false
    try files.save(history, of: data.identity)
    var settings: ReplicaSettings = ReplicaSettings()
    (settings.name, settings.snapshotCount, settings.scrubInterval) = (site.url, snapshotCount, nil)
    (settings.waitsForUnstartedMembers, settings.historyID) = (false, history.id == 0 ? random.next() | 1 : history.id)
    let process: SimulatedSite.Process = SimulatedSite.Process(
      core: ReplicaCore(
        identity: data.identity, settings: settings, recovered: recovered, now: now, sequenceBase: nextNumber() << 32,
        random: random.split()),
      historyGuard: plan.makeGuard(in: history, process: nextNumber(), electionTimeout: settings.electionTimeout),
      disk: disk,
      mark: try FoundingMark.read(from: Self.directory, member: data.identity.member, on: data.disk),
      roster: recovered.roster)
    process.core.campaignIfAlone()
    (site.process, site.life) = (process, site.life + 1)
    try settle()
    try dial(from: site)
  }

  func stop(_ site: SimulatedSite) {
    guard site.process != nil else { return }
    note("\(site.url) stops")
    site.process = nil
    site.data?.disk.crash()
    // The peers' connections are reset.
    for other in sites where other.side == site.side { dropBrokenLinks(of: other) }
  }

  /// A member has stopped by itself.
  func stopped(_ site: SimulatedSite, _ failure: ReplicaFailure) throws {
    note("\(site.url): \(failure)")
    guard givenUp.contains(where: { $0 === site }) else { throw Violation("\(site.url) stops: \(failure)", now) }
    stop(site)
  }

  /// What the server of a member does that the majority has contradicted, unless `keepHistory` has done it.
  func setAside(_ site: SimulatedSite, contradictedBy peer: SimulatedSite) throws {
    guard let data = site.data, let history = try site.files?.load()?.history,
      try ClusterPosition.read(.repairing, in: Self.directory, on: data.disk) == nil,
      let position = try barrier(at: peer.url, for: site, as: MemberStanding(data.identity, history: history))
    else { return }
    try putAside(site, until: position)
  }

  private func putAside(_ site: SimulatedSite, until barrier: ClusterPosition) throws {
    guard let data = site.data else { return }
    var barrier: ClusterPosition = barrier
    barrier.identity.member = data.identity.member
    let files: DamagedFiles = DamagedFiles(data: Self.directory, log: Self.directory + "/wal", fileSystem: data.disk)
    _ = try files.putAside()
    try files.keepAside(until: barrier)
  }

  func keepHistory(of site: SimulatedSite) throws {
    guard let process = site.process, let data = site.data, let files = site.files else { return }
    observe(process)
    if process.historyGuard.history != process.saved {
      process.saved = process.historyGuard.history
      try files.save(process.saved, of: data.identity)
    }
    if let url = process.historyGuard.takeOtherURL(), let other = reach(url, from: site)?.process {
      process.historyGuard.found(other.historyGuard.standing(for: data.identity.member), at: url)
    }
    if let verdict = process.historyGuard.verdict {
      if let successor = verdict.successor { try files.standDown(to: successor, because: "\(verdict)") }
      return try stopped(site, ReplicaFailure("\(verdict)"))
    }
    if process.status.isReady, try files.isSalvaged() {
      process.core.beginHistory(random.next() | 1, replacing: process.status.history)
      try files.endSalvage()
    }
    guard let (peer, lastTerm) = process.historyGuard.takeSuspicion(),
      let url = process.roster.members.first(where: { $0.id == peer })?.peerURLs.first,
      let position = try barrier(at: url, for: site, as: process.historyGuard.standing(for: peer)),
      position.term < lastTerm
    else { return }
    try stopped(site, .divergence("it is ahead of a majority"))
    try putAside(site, until: position)
  }

  // MARK: Connections

  private func reach(_ url: String, from site: SimulatedSite) -> SimulatedSite? {
    sites.first { $0.url == url && $0 !== site && $0.side == site.side && $0.process != nil }
  }

  private func observe(_ process: SimulatedSite.Process) {
    process.historyGuard.observe(process.status, now: now)
  }

  private func barrier(at url: String, for site: SimulatedSite, as standing: MemberStanding) throws -> ClusterPosition?
  {
    guard let peer = reach(url, from: site), let process = peer.process, let identity = peer.data?.identity,
      case .applied? = try ask(peer, { $0.submit(ClusterPosition.barrier(token: $1, sink: $2)) }),
      standing.sharesHistory(with: process.historyGuard.standing(for: standing.identity.member))
    else { return nil }
    return ClusterPosition(identity, process.status)
  }

  private func dropBrokenLinks(of site: SimulatedSite) {
    guard let process = site.process else { return }
    for (peer, link) in process.links.sorted(by: { $0.key < $1.key })
    where link.site.process?.historyGuard.isOpen != true || link.site.life != link.life || link.site.side != site.side {
      process.links[peer] = nil
      process.historyGuard.connectionEnded(to: peer)
      process.core.connectionLost(to: peer)
    }
  }

  func dial(from site: SimulatedSite) throws {
    dropBrokenLinks(of: site)
    guard let process = site.process, let identity = site.data?.identity else { return }
    let listed: [(id: NodeID, url: String)] = process.roster.members.map { ($0.id, $0.peerURLs[0]) }
    for (peer, url) in listed + process.introduced.sorted(by: { $0.key < $1.key }).map({ ($0.key, $0.value) })
    where peer != identity.member && process.links[peer] == nil
      && !process.historyGuard.history.leftBehind.contains(peer)
    {
      if let target = reach(url, from: site) { greet(peer, at: target, from: site) }
    }
  }

  /// One handshake, with the checks of `PeerAcceptor` and `PeerLink`.
  private func greet(_ peer: NodeID, at target: SimulatedSite, from site: SimulatedSite) {
    guard let caller = site.process, let called = target.process, let own = site.data?.identity else { return }
    for process in [caller, called] { observe(process) }
    let isAddressed: Bool = target.data?.identity == ClusterIdentity(cluster: own.cluster, member: peer)
    let isFoundedOtherwise: Bool = isAddressed && caller.mark(for: peer) != called.mark(for: own.member)
    let admission: HistoryGuard.Admission = called.historyGuard.meet(
      HistoryGuard.Meeting(
        peer: own.member, standing: caller.historyGuard.standing(for: peer), isDialled: false, isAddressed: isAddressed,
        isFoundedOtherwise: isFoundedOtherwise))
    var meeting: HistoryGuard.Meeting = HistoryGuard.Meeting(
      peer: peer, standing: called.historyGuard.standing(for: own.member), isDialled: true, isAddressed: isAddressed,
      isFoundedOtherwise: isFoundedOtherwise)
    meeting.loggedURLs = caller.roster.members.first { $0.id == peer }?.peerURLs
    meeting.isAtListedAddress = meeting.loggedURLs == [target.url]
    let answer: HistoryGuard.Admission = caller.historyGuard.meet(meeting)
    let isRemoved: Bool = called.roster.removed.contains(own.member)
    guard isAddressed, admission == .admitted, answer == .admitted, !isRemoved else {
      caller.historyGuard.connectionEnded(to: peer)
      if isAddressed, admission == .admitted, answer == .admitted { caller.core.removedFromCluster() }
      return
    }
    caller.links[peer] = SimulatedSite.Link(site: target, life: target.life)
    called.introduced[own.member] = caller.roster.members.first { $0.id == own.member }?.peerURLs.first
  }

  func send(_ message: PeerMessage, from site: SimulatedSite, to peer: NodeID) throws {
    guard let link = site.process?.links[peer], link.site.life == link.life, link.site.side == site.side,
      let receiver = link.site.process, receiver.historyGuard.isOpen, let sender = site.data,
      !receiver.roster.removed.contains(sender.identity.member)
    else { return }
    guard sender.line == link.site.data?.line else {
      throw Violation("\(link.site.url) reads a message from \(site.url), which has another line of writes", now)
    }
    receiver.core.receive(message, from: sender.identity.member)
  }
}
