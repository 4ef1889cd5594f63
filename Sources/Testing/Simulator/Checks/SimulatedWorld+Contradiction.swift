import MVCC
import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage
import Verification

// A member returns with committed entries that its cluster has lost. It must stop, without having answered a read or
// acknowledged an entry of the new leader.
//
// The world's other checks assume one history. So the entries are added to a copy of a member's disk, and a core on that
// copy gets the member's messages while the member is down.

extension SimulatedWorld {
  mutating func checkContradictedMember() throws {
    guard options.alwaysContradicts || report.seed % 4 == 2, let position: Int = drawDispensableFollower() else {
      return
    }
    let longest: LogIndex = present.compactMap { members[$0].running?.core.lastEntry.index }.max() ?? .zero
    for member in present { keepDown(member) }
    let disk: SimulatedDisk = try diskWithLostEntries(of: position, through: longest + 1 + random.below(8))
    for member in present where member != position { try start(member) }
    for _ in 0...random.below(8) {
      try performWithoutWaiting(.deleteRange, [ModelRequest.delete(ModelRange([1], end: [2])).protobuf])
    }
    try wait(for: "a commit of the new leader") { $0.newestCommit > longest }
    try runContradicted(position, on: disk, agreeingThrough: longest)
    try start(position)
    try waitForAllMembers(toApply: newestCommit)
  }

  /// A follower or learner without which a majority remains.
  mutating func drawDispensableFollower() -> Int? {
    guard let leader, let membership: Membership = members[leader].running?.core.takeMembership() else { return nil }
    let choices: [Int] = present.filter {
      $0 != leader && (membership.voters.count > 2 || !membership.isVoter(members[$0].id))
    }
    return choices.isEmpty ? nil : choices[Int(random.below(UInt64(choices.count)))]
  }

  /// Kills a member, which stays down until the caller starts it.
  mutating func keepDown(_ position: Int) {
    trace("\(name(position)) is killed")
    if let running = members[position].running, let job = running.logJob { _ = running.files.perform(job) }
    members[position].disk.killProcess()
    end(position, 1 << 50...1 << 50)
  }

  private var plainLogSettings: LogSettings {
    LogSettings(segmentBytes: swarm.bounds.segmentBytes, preparedSegments: 1)
  }

  private mutating func diskWithLostEntries(of position: Int, through last: LogIndex) throws -> SimulatedDisk {
    var state: HardState = try durableLog(of: position).hardState
    let snapshot: DiskAudit.Snapshot? = audits[position]?.snapshot
    let disk: SimulatedDisk = members[position].disk.durableImage()
    var wal: WriteAheadLog = try WriteAheadLog.recover(
      directory: "/data/wal", identity: LogIdentity(clusterID: cluster, memberID: members[position].id),
      snapshotIndex: snapshot?.index ?? .zero, snapshotTerm: snapshot?.term ?? .zero, fileSystem: disk,
      settings: plainLogSettings
    ).0
    let entries: [Entry] = (wal.lastIndex.next.rawValue...last.rawValue).map {
      Entry(index: LogIndex($0), term: state.term)
    }
    state.commit = last
    try wal.completed(wal.append(hardState: state, entries: entries).perform(on: disk))
    disk.killProcess()
    return disk
  }

  private mutating func runContradicted(_ position: Int, on disk: SimulatedDisk, agreeingThrough end: LogIndex) throws {
    let identity: ClusterIdentity = ClusterIdentity(cluster: cluster, member: members[position].id)
    let (recovered, files) = try RecoveredReplica.open(
      directory: "/data", identity: identity, founders: [], fileSystem: disk, logSettings: plainLogSettings)
    var core: ReplicaCore = ReplicaCore(
      identity: identity, settings: ReplicaSettings(), recovered: recovered, now: now, sequenceBase: 1 << 60,
      random: random.split())
    let sink: SimulatedSink = SimulatedSink()
    // Appends and read indexes must each be evidence enough, so only one of them gets through.
    let getsAppends: Bool = random.oneIn(2)
    core.requestRead(token: 1, sink: sink)
    let deadline: Instant = now.advanced(by: options.settleTime)
    while let (time, event) = schedule.next(before: deadline) {
      now = time
      guard case .deliver(let from, _, position, let message) = event else {
        try handle(event)
        continue
      }
      if case .raft(let message) = message {
        if case .append = message.body, !getsAppends { continue }
        if case .readResponse = message.body, getsAppends { continue }
      }
      core.receive(message, from: members[from].id)
      var effects: Effects
      repeat {
        core.pump()
        effects = core.takeEffects()
        try route(effects, ofContradicted: position, agreeingThrough: end)
        if let job = effects.log { core.logWritten(files.perform(job)) }
        // A snapshot beyond the lost entries replaces them.
        for case .storeSnapshot in effects.background { return }
      } while effects.log != nil
      if core.failure?.isDivergence == true { return trace("\(name(position))'s copy is contradicted, and stops") }
      // The leader's log is longer, so the read waits for appends.
      if case .raft(let message) = message, case .readResponse(_, let index?) = message.body,
        index > core.lastEntry.index
      {
        return
      }
    }
    throw Violation("\(name(position)) goes on although its leader contradicts its committed log", now)
  }

  /// Checks the effects, and sends Raft's messages to the other members.
  private mutating func route(_ effects: Effects, ofContradicted position: Int, agreeingThrough end: LogIndex) throws {
    for case .readable in effects.deliveries.flatMap(\.replies).map(\.outcome) {
      throw Violation("\(name(position)) answers a read from a log that its leader contradicts", now)
    }
    for case (let to, .raft(let message)) in effects.sends {
      if case .appendAccepted(let index) = message.body, index > end {
        throw Violation("\(name(position)) acknowledges entry \(index), where it has committed another", now)
      }
      schedule.add(
        .deliver(from: position, life: 0, to: Int(to.rawValue) - 1, message: .raft(message)),
        at: delay(50_000, 2_000_000))
    }
  }
}
