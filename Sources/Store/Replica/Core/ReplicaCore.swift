import EtcdWire
import MVCC
import Persistence
import Primitives
import Raft

/// One member, as a synchronous value: Raft, the log, the state machine, and all that waits for them.
///
/// ## The problem
/// A member is busy with four things that finish in their own time: clients ask, peers talk, the disk
/// answers, the clock ticks. Correctness depends on the order in which their results become visible
/// (nothing is acknowledged before a quorum has it on disk, no reply before its revision is published), and
/// such orders are hard to keep between threads and harder to test.
///
/// ## The design
/// Everything that decides lives in this value, which one thread owns. What happens outside comes in as a
/// call (`submit`, `receive`, `logWritten`, `advance`...), any number of them; then `pump()` draws the
/// conclusions, and `takeEffects()` hands out what the world must do: write this to the log, send that,
/// deliver these. There is no thread, clock, randomness or I/O inside, so the simulator runs this very code
/// against a simulated world, and a seed replays a run to the byte.
///
/// Each concern is a type with its own state: `ProposalQueue`, `ReadQueue`, `Lessor`, `WatchTable`, `ClusterChanges`,
/// `MemberAnnouncer`, `QuotaAlarm`, `DiskSpace`, `SnapshotSender`. The core routes events to them, and lends them Raft and
/// the effects.
///
/// ## A write's way
/// `submit` puts a batch of commands into the inbox. While a log write is under way nothing is proposed:
/// everything that arrives meanwhile becomes the next entry, so one `fdatasync` serves as many requests as
/// the disk needs. A member that is short of CPU time waits a little longer (`BatchWait`). Then `pump` closes the inbox
/// into one entry (1), Raft hands back the entry for the log and for the peers at once (2); the log's answer and a
/// peer's acknowledgement come in as `logWritten` and `receive` (3); Raft reports the entry as committed, `Store`
/// applies it, the new root is published, and the results go back to the event loops that asked (4).
///
///     submit ─▶ inbox ─(1)─▶ raft ─(2)─▶ Effects.log, Effects.sends
///                             ▲                │
///          logWritten, receive└──────(3)───────┘
///                             └─committed─▶ store.apply ─(4)─▶ Effects.published, Effects.deliveries
///
/// On a follower, (1) sends the inbox to the leader instead. The entry carries the proposer and a sequence
/// number, so that the member that was asked finds its clients when it applies the entry itself: they then
/// read their own writes there.
public struct ReplicaCore {
  // MARK: What it is made of

  let identity: ClusterIdentity
  let settings: ReplicaSettings
  var raft: RaftCore
  var wal: WriteAheadLog
  var store: Store
  var cluster: ClusterState
  /// The last root that readers got.
  var view: StoreView
  /// The applied index at which the last turn left `view`.
  private(set) var viewIndex: LogIndex = .zero

  // MARK: Time

  var now: Instant
  /// When Raft's next tick is due.
  var nextTick: Instant
  /// How long a follower may put off its ticks while its leader is heard. Each heartbeat wakes it anyway, and it runs the
  /// ticks then. Too short for an election to come due, even with those that `advance` catches up on.
  private let deferrableNanoseconds: UInt64
  /// When the ticks must run at the latest; at or after `nextTick` at the end of a pump.
  private var ticksDue: Instant
  /// A member doesn't rest before this time, because each step of a cluster's start waits for a tick.
  private let startEnd: Instant
  /// When the commands that wait for a group commit are proposed; nil if none do.
  var proposalDue: Instant?

  // MARK: What waits

  var proposals = ProposalQueue()
  var groupCommit: GroupCommit
  /// How long commands may wait for others. The shell keeps this current.
  public var batchWait: BatchWait = .zero
  var shedding: LoadShedding
  var sequence: ProposalSequence
  /// What Raft wants in the log, collected while a log write is under way.
  var unwritten = UnwrittenLog()
  /// The ticket of the write under way.
  var writing: LogWriteInProgress?
  /// An entry that was met in the last turn, and is applied in the next.
  var postponed: LogIndex?
  var pace: ApplyPace = ApplyPace()
  /// From the end of the turn that sets it, `store` is empty but for its revisions.
  var longEntry: LongEntry?
  var reads = ReadQueue()
  var lessor: Lessor
  var watches = WatchTable()
  var snapshots: SnapshotState
  var maintenanceDue = false
  /// As far as physical compaction was seen to be finished.
  var physicallyCompacted = Revision(-1)
  /// Until when a finished compaction waits for readers to let go of what it removed.
  var compactionDeadline: Instant?
  /// When the log in memory is next dropped, through which entry.
  var tailExpiry: (at: Instant, index: LogIndex) = (.origin, .zero)
  /// The members that are known to apply `CommandKind.bump`. Nil unless the entries in memory may have one.
  public var bumpReaders: Set<NodeID>?
  var repair: RepairState
  /// How large the state was when that was last told.
  var publishedBytes = 0

  /// Whether this member has come to where it may serve.
  var catchUp: CatchUp

  // MARK: What it knows of leadership

  var leader: NodeID?
  var leaderLostAt: Instant?
  var role = ReplicaStatus.Role.follower
  /// Whether an entry of this term has been applied while leading.
  var leadsWithAppliedTerm = false

  var autoCompaction: AutoCompaction?

  var agreement = StateAgreement()
  var comparison: LeaderComparison = LeaderComparison()
  var nextStateCheck = Instant.origin

  // MARK: Members and alarms

  var changes: ClusterChanges
  /// The newest change that this member proposed as leader.
  var lastChange = LogIndex.zero
  /// The newest entry since the start in which a member announced another release or other levels than before.
  public internal(set) var lastUpgrade: LogIndex = .zero
  var activity: PeerActivity
  var announcer: MemberAnnouncer
  /// The index of the initial state, if the member started with nothing else.
  let emptyLogEnd: LogIndex?
  var quotaAlarm: QuotaAlarm
  /// When the leader next looks at the members that have an alarm, and what they should have by then.
  var absenceCheck: (at: Instant, commit: LogIndex)?
  var diskSpace = DiskSpace()
  /// Nil without a memory budget.
  var memory: MemoryState?
  /// When this member learned that it was removed.
  var removedAt: Instant?

  // MARK: What goes out

  var effects = Effects()
  var counters = ReplicaStatus.Counters()
  var statusChanged = true
  /// What `publishRequestCounts` saw at the last tick.
  private var requestCounts: (events: UInt64, pending: Int) = (0, 0)
  /// Whether entries were applied since the last root was published.
  var hasApplied = false
  public internal(set) var failure: ReplicaFailure?

  /// Who takes part in Raft: the newest membership in this member's log, committed or not.
  public var membership: Membership { raft.membership }

  public var isMembershipCommitted: Bool { raft.isMembershipCommitted }

  /// The last entry that this member knows to be on its disk, and so may have acknowledged.
  public var persistedIndex: LogIndex { raft.persistedIndex }

  /// The last entry of this member's log, committed or not, written or not.
  public var lastEntry: (index: LogIndex, term: Term) {
    (raft.lastIndex, raft.term(at: raft.lastIndex) ?? .zero)
  }

  /// How far the others have come; of meaning on a leader only.
  public var peerStatus: [PeerStatus] { raft.peerStatus }

  /// The cost of the log in memory, in bytes.
  public var logBytesInMemory: Int { raft.tailBytes }

  @inline(__always)
  var leadership: Leadership {
    Leadership(leader: leader, isLeader: role == .leader, isEstablished: role == .leader && leadsWithAppliedTerm)
  }

  /// The newest entry applied.
  var appliedIndex: LogIndex { raft.applied }

  /// When `advance` should be called next, at the latest.
  public var nextDeadline: Instant { min(ticksDue, proposalDue ?? ticksDue) }

  /// For how long the ticks have been put off.
  public var deferredNanoseconds: UInt64 { ticksDue.nanoseconds(since: nextTick) }

  /// - Parameter sequenceBase: numbers this member's proposals from there on; far from those of its earlier lives.
  public init(
    identity: ClusterIdentity, settings: ReplicaSettings, recovered: RecoveredReplica, now: Instant,
    sequenceBase: UInt64, random: RandomSource
  ) {
    self.identity = identity
    self.settings = settings
    self.now = now
    nextTick = now.advanced(by: settings.heartbeatInterval)
    ticksDue = nextTick
    startEnd = now.advanced(by: settings.electionTimeout * 5)
    let electionTicks = settings.raft.electionTicks
    let deferrableTicks = UInt64(max(0, min(electionTicks / 2, electionTicks - 6)))
    deferrableNanoseconds = deferrableTicks * settings.heartbeatInterval.wholeNanoseconds
    groupCommit = GroupCommit(longestInterval: settings.groupCommitInterval)
    shedding = LoadShedding(target: settings.electionTimeout, now: now)
    sequence = ProposalSequence(member: identity.member, first: sequenceBase)
    changes = ClusterChanges(firstID: sequenceBase)
    lessor = Lessor(firstQueryID: sequenceBase, settings: settings)
    activity = PeerActivity(own: identity.member, timeout: settings.electionTimeout)
    announcer = MemberAnnouncer(member: identity.member, settings: settings)
    emptyLogEnd = recovered.hasEmptyLog ? recovered.snapshotIndex : nil
    quotaAlarm = QuotaAlarm(quota: settings.quotaBytes)
    wal = recovered.wal
    let store = recovered.store
    view = store.publish()
    self.store = store
    cluster = recovered.cluster
    store.refusals = recovered.cluster.refusals
    snapshots = SnapshotState(
      of: identity.member, newest: recovered.snapshot, isEmpty: view.stateHash == 0, logBytes: recovered.logBytes,
      logEntries: recovered.logEntries, stretches: recovered.wal.stretches, chunkBytes: settings.snapshotChunkBytes)
    raft = RaftCore(
      id: identity.member, settings: recovered.memory?.budget.limit(settings.raft) ?? settings.raft,
      start: recovered.raftStart, random: random)
    repair = RepairState(recovered, settings: settings, now: now)
    let hasOwnData: Bool = !recovered.isNew || raft.membership.isVoter(identity.member)
    catchUp = CatchUp(startedAt: now, mayServeAlone: hasOwnData && !recovered.isRepairing)
    autoCompaction = settings.autoCompaction.map { setting in
      switch setting {
      case .period(let period): AutoCompaction(.periodic(period))
      case .revisions(let count): AutoCompaction(.revision(count))
      }
    }
    report(recovered)
    viewIndex = raft.applied
    if let memory = recovered.memory { start(within: memory, replaying: recovered.replay) }
  }

  // MARK: Events

  /// Moves the clock. Ticks that came due run one after the other, but a member that was stopped for
  /// long doesn't catch up on them: its peers' silence means nothing then.
  public mutating func advance(to instant: Instant) {
    guard instant > now else { return }
    now = instant
    guard nextTick <= now else { return }
    let interval = settings.heartbeatInterval.wholeNanoseconds
    if now.nanoseconds(since: max(nextTick, ticksDue)) > 3 * interval {
      if now.nanoseconds(since: nextTick) + interval >= settings.electionTimeout.wholeNanoseconds { raft.stoodStill() }
      nextTick = now
      lessor.resumed(at: now)
    }
    while nextTick <= now {
      nextTick = nextTick.advanced(byNanoseconds: interval)
      tick()
    }
  }

  private mutating func tick() {
    raft.mayRest = now >= startEnd && isOnOneMachine
    raft.tick()
    proposals.giveUpExpired(leader: leader, now: now, into: &effects)
    shedding.tick(oldest: proposals.oldestArrival, now: now)
    reads.giveUpExpired(now: now, into: &effects, counters: &counters)
    lessor.giveUpExpired(leader: leader, now: now, into: &effects)
    let expired = lessor.tick(leadership, raft: &raft, sequence: &sequence, now: now)
    counters.leasesExpired += UInt64(expired)
    snapshots.sender.tick(isLeader: role == .leader, raft: &raft, now: now, into: &effects)
    announce()
    serveWithoutLeaderIfDue()
    compactByItself()
    changes.giveUpExpired(isLeader: role == .leader, now: now, into: &effects)
    proposeChanges()
    promoteMembersThatCaughtUp()
    stopIfRemoved()
    checkStates()
    checkDiskSpace()
    noteFileReads()
    dropOldTail()
    checkFiles()
    publishRequestCounts()
    guard longEntry == nil else { return }
    if isOverQuota || cluster.has(.noSpace) { noteSpace() }
    clearAlarmsOfAbsentMembers()
    measureSpillRoom()
    maintenanceDue = true
  }

  private var isOnOneMachine: Bool {
    guard let prefix: String = settings.localPeerPrefix else { return false }
    return cluster.members.count == 1
      || cluster.members.allSatisfy { $0.peerURLs.allSatisfy { $0.utf8.starts(with: prefix.utf8) } }
  }

  /// Lets a resting leader sleep until its next heartbeat, or until a lease expires.
  private mutating func deferIdleTicks() {
    guard case let ticks = raft.idleTicks, ticks > 0, changes.queued.isEmpty else { return }
    let heartbeat: Instant = nextTick.advanced(
      byNanoseconds: settings.heartbeatInterval.wholeNanoseconds * UInt64(ticks))
    ticksDue = max(nextTick, min(heartbeat, lessor.nextExpiry ?? heartbeat))
  }

  /// Publishes the counters that move while nothing is applied. Without a quorum, alerts depend on them.
  private mutating func publishRequestCounts() {
    let counts: (events: UInt64, pending: Int) = (
      counters.readRounds + counters.readsFailed + proposals.failedCommands, proposals.waitingCommands
    )
    if exchange(&requestCounts, with: counts) != counts { statusChanged = true }
  }

  /// The connection to `peer` was reset. If it led, its death needn't wait for a time-out.
  public mutating func connectionLost(to peer: NodeID) {
    activity.connectionLost(to: peer)
    raft.reportUnreachable(peer)
    if peer == leader, role == .follower { raft.campaign() }
  }

  /// Stands for election at once where nobody else votes. Called at the start: there is no leader to wait for.
  public mutating func campaignIfAlone() {
    if membership.voters == [identity.member], !membership.isJoint { raft.campaign() }
  }

  // MARK: Conclusions

  /// Draws every conclusion from what came in, until nothing is left to do or an entry takes a turn of its own, which
  /// `hasMaintenance` tells.
  public mutating func pump() {
    guard failure == nil else {
      if failure?.isDivergence == true { withholdAnswers() }
      return
    }
    defer { checkValues() }
    raft.promisesCommits = cluster.level >= .promisedCommits
    // After a wait for readers, the turn may be an event loop's.
    let due = pace.waitsForReaders ? nil : postponed
    (postponed, pace.waitsForReaders) = (nil, false)
    proposalDue = nil
    repeat {
      proposeInbox()
      while raft.hasReady, postponed == nil {
        process(raft.takeReady(), due: due)
        if failure != nil { return }
      }
      startLogWrite()
    } while writing == nil && canPropose && postponed == nil
    if hasApplied { checkQuota() }
    // Members may have answered that the next change waits for.
    if !changes.queued.isEmpty { proposeChanges() }
    startReadRound()
    askWhereToCatchUp()
    lessor.askPostponed(leadership, now: now, into: &effects)
    lessor.startRound(raft: &raft, sequence: &sequence, now: now, into: &effects)
    while raft.hasReady, postponed == nil { process(raft.takeReady(), due: due) }
    startLogWrite()
    finishBatch()
    startBackgroundWork()
    if let longEntry { attend(to: longEntry) }
    ticksDue = nextTick.advanced(byNanoseconds: raft.hasJustHeardLeader ? deferrableNanoseconds : 0)
    if raft.mayRest { deferIdleTicks() }
  }

  /// What the world must do, once; `Effects.performInOrder` holds the order.
  public mutating func takeEffects() -> Effects {
    var taken = Effects()
    swap(&taken, &effects)
    return taken
  }

  /// - Parameter due: the entry that was left for this turn.
  private mutating func process(_ ready: Ready, due: LogIndex?) {
    if ready.hardState != nil || !ready.entries.isEmpty || ready.ticket != nil {
      unwritten.append(ready)
    }
    if effects.sends.isEmpty { effects.sends.reserveCapacity(ready.messages.count) }
    for message in ready.messages where !mustWithhold(message) {
      checkBeforeSending(message)
      effects.sends.append((message.to, .raft(message)))
    }
    for entry in ready.committed {
      if pausesForMemory() {
        postpone(from: entry.index)
        break
      }
      if setsAside(entry) { continue }
      if entry.index != due, entry.kind == .normal,
        (due == nil && store.mayWaitForDisk) || store.responseBytesSincePublish > ReplicaLimits.responseBytesPerTurn
      {
        // Messages and responses go out first.
        postpone(from: entry.index)
        break
      }
      apply(entry)
    }
    for request in ready.logReads { readLog(request) }
    for request in ready.snapshotsToSend {
      snapshots.sender.start(request, with: snapshots.newest, raft: &raft, now: now, into: &effects)
    }
    for peer in ready.forgetfulPeers {
      effects.warnings.append(
        ReplicaWarning(
          "member {member} has lost log entries that it had acknowledged, which are being resent; unless it is "
            + "repairing itself, its votes may be lost, too: replace the member, and check its disk",
          ["member": peer]))
    }
    for read in ready.reads {
      reads.confirmed(context: read.context, index: read.index, now: now)
      catchUp.confirmed(context: read.context, index: read.index)
      lessor.roundConfirmed(context: read.context, index: read.index)
    }
    for context in ready.failedReads {
      reads.roundFailed(context: context)
      catchUp.failed(context: context)
      lessor.roundFailed(context: context, into: &effects)
    }
    noteLeadership()
  }

  private mutating func postpone(from index: LogIndex) {
    postponed = index
    raft.postpone(from: index)
  }

  private mutating func noteLeadership() {
    if raft.leader != leader {
      if raft.leader != nil { counters.leaderChanges += 1 }
      leader = raft.leader
      leaderLostAt = leader == nil ? now : nil
      statusChanged = true
      announcer.leaderChanged(at: now)
      lessor.leaderChanged(in: raft.term)
      changes.leaderChanged(into: &effects)
      beginComparison()
    }
    let newRole: ReplicaStatus.Role =
      switch raft.role {
      case .leader: .leader
      case .follower: raft.membership.isVoter(identity.member) ? .follower : .learner
      case .preCandidate, .candidate: .candidate
      }
    if newRole != role {
      role = newRole
      statusChanged = true
      if role != .leader {
        leadsWithAppliedTerm = false
        proposals.dropForwarded()
        lessor.demote(into: &effects)
      }
    }
  }

  /// After all applies of a pump: publish one root, then everything that waited for it.
  private mutating func finishBatch() {
    if !catchUp.isReady { noteCatchUp() }
    if hasApplied || statusChanged {
      if hasApplied { (view, viewIndex) = (store.publish(), raft.applied) }
      hasApplied = false
      statusChanged = false
      let status: ReplicaStatus = currentStatus()
      publishedBytes = Int(status.stateBytes)
      effects.published = (view, status)
    }
    checkViewIsCurrent()
    reads.release(through: raft.applied, view: view, term: raft.term, into: &effects)
    if leadership.isEstablished { lessor.answerConfirmed(through: raft.applied, now: now, into: &effects) }
    if comparison.differsFrom != nil { return withholdAnswers() }
    watches.deliver(from: view, into: &effects)
  }

  func currentStatus() -> ReplicaStatus {
    var status = ReplicaStatus()
    status.role = role
    status.term = raft.term
    status.leader = leader
    status.leaderLostAt = leaderLostAt
    status.commitIndex = raft.commit
    status.appliedIndex = raft.applied
    (status.lastIndex, status.lastTerm) = (raft.lastIndex, raft.logEnd.term)
    status.stateHash = store.stateHash
    status.physicallyCompacted = physicallyCompacted
    status.stateBytes = UInt64(clamping: store.bytesInUse)
    status.memory = memoryStatus
    status.members = cluster.members
    status.alarms = cluster.alarms.map(\.alarm)
    status.restrictions = restrictions
    status.isReady = catchUp.isReady
    status.isDiskFull = diskSpace.isFull
    status.isLoadingSnapshot = snapshots.isLoading
    status.quotaBytes = settings.quotaBytes
    status.featureLevel = cluster.level
    status.releases = cluster.releases
    status.history = cluster.history
    status.counters = counters
    status.counters.operations = store.counts
    status.counters.proposalsPending = UInt64(proposals.waitingCommands)
    status.counters.proposalsFailed = proposals.failedCommands
    (status.isRepairing, status.hasDoubtfulTail) = (repair.index != nil, repair.isInDoubt)
    if repair.isInDoubt, leader == nil { status.waitReason = waitReason }
    if let before = longEntry?.statusBefore {
      (status.stateBytes, status.memory) = (before.stateBytes, before.memory)
      status.restrictions.formUnion(before.restrictions.intersection([.noSpace, .largeDeletions]))
    }
    return status
  }

  mutating func fail(_ failure: ReplicaFailure) {
    self.failure = self.failure ?? failure
  }
}

/// Why the member must stop: going on could lose or falsify data.
public struct ReplicaFailure: MessageError, Sendable, CustomStringConvertible {
  public var description: String
  /// Whether this is ``removed``.
  public internal(set) var isRemoval: Bool = false
  /// Whether the member's state differs from the majority's.
  public internal(set) var isDivergence: Bool = false
  public var cause: (any Error)?
  public init(_ description: String) { self.description = description }

  public static func divergence(_ description: String) -> ReplicaFailure {
    var failure: ReplicaFailure = ReplicaFailure(description)
    failure.isDivergence = true
    return failure
  }
}
