import EtcdWire
import MVCC
import Persistence
import Primitives
import Raft
import SimulatedStorage
import Testing

@testable import Replica

/// What happens to a snapshot between the leader's file and a follower's state.
@Suite struct SnapshotTransferTests {
  /// Three members whose leader has more behind its newest snapshot than one that was away can get by the log.
  private func clusterWithOneBehind() throws -> (CoreCluster, leader: Int, away: Int) {
    var settings = ReplicaSettings()
    settings.snapshotCount = 5
    let cluster = try CoreCluster(members: 3, settings: settings)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    let away = try #require([0, 1, 2].first { $0 != leader })
    cluster.isolated = [away]
    for number in 0..<40 { put(number, into: cluster, at: leader) }
    return (cluster, leader, away)
  }

  @Test("A member that has missed a bump gets a snapshot instead of that entry", arguments: [false, true])
  func missedBump(afterRestart: Bool) throws {
    let cluster = try CoreCluster(members: 3)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    let away = (leader + 1) % 3
    cluster.isolated = [away]
    let bump = CommandBatch.bump(from: cluster.cores[leader].view.compactRevision.rawValue, to: 1_000)
    cluster.act(leader) { $0.submit(ProposalBatch(commands: bump, tokens: [1], sink: RecordingSink())) }
    cluster.tick(2)
    let index = cluster.cores[leader].lastApplied
    for member in 0..<3 where member != away {
      for isDone in [false, true] {
        var answer: Bool?
        cluster.act(member) { answer = $0.coverWithSnapshot(through: index) }
        #expect(answer == isDone)
      }
      if afterRestart { try cluster.restart(member) }
    }
    var loads = 0
    cluster.onLoading = { _, _ in loads += 1 }
    cluster.isolated = []
    cluster.tick(60)
    #expect(loads == 1 && cluster.cores[away].view.revision == Revision(1_000))
  }

  @Test("A founder of unknown release that starts during a bump gets a snapshot, and never that entry")
  func founderDuringBump() throws {
    let cluster = try CoreCluster(members: 3)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    let unknown = (leader + 1) % 3
    let reader = cluster.cores[(leader + 2) % 3].identity.member
    let before = cluster.cores[unknown].lastEntry.index
    let bump = CommandBatch.bump(from: cluster.cores[leader].view.compactRevision.rawValue, to: 1_000)
    cluster.act(leader) {
      $0.bumpReaders = [reader]
      $0.submit(ProposalBatch(commands: bump, tokens: [1], sink: RecordingSink()))
    }
    cluster.tick(20)
    #expect(cluster.cores[leader].view.revision == Revision(1_000))
    #expect(cluster.cores[unknown].lastEntry.index == before)
    var loads = 0
    cluster.onLoading = { _, _ in loads += 1 }
    cluster.act(leader) { _ = $0.coverWithSnapshot(through: $0.lastApplied) }
    cluster.tick(60)
    #expect(loads == 1 && cluster.cores[unknown].view.revision == Revision(1_000))
  }

  @Test("A follower drops its state before it loads a snapshot, and refuses reads meanwhile")
  func oneStateAtATime() throws {
    let (cluster, leader, away) = try clusterWithOneBehind()
    weak let old = cluster.cores[away].store
    let revision = cluster.cores[away].view.revision
    var loads = 0
    cluster.onLoading = { view, status in
      loads += 1
      #expect(old == nil && view.revision == revision)
      #expect(status.restrictions == .loadingSnapshot && status.isLoadingSnapshot)
      var output: [UInt8] = []
      #expect(throws: ApplyError.valueUnavailable) { try view.range(RangeRequest(), into: &output) }
      #expect(throws: ApplyError.valueUnavailable) { try view.pager(RangeRequest()) }
      #expect(throws: ApplyError.valueUnavailable) {
        try view.events(
          from: revision, through: revision, in: WatchRange(key: [0], rangeEnd: [0]), filter: [], wantsPrevious: false,
          byteLimit: 100, eventLimit: 100)
      }
    }
    cluster.isolated = []
    cluster.tick(30)
    #expect(loads == 1 && cluster.cores[away].restrictions.isEmpty)
    #expect(cluster.cores[away].store.stateHash == cluster.cores[leader].store.stateHash)
  }

  @Test("A follower that can't load the snapshot stops")
  func unreadableSnapshot() throws {
    let (cluster, _, away) = try clusterWithOneBehind()
    let disk = cluster.devices[away]
    cluster.onLoading = { _, _ in disk.flipBit(disk.paths.last { $0.hasSuffix(".snapshot") }!, at: 100) }
    cluster.isolated = []
    cluster.tick(30)
    #expect(cluster.cores[away].failure?.description.hasPrefix("the leader's snapshot could not be loaded") == true)
  }

  @Test("A file damaged under a running leader is written again when a follower can't use it")
  func damagedUnderARunningLeader() throws {
    let (cluster, leader, away) = try clusterWithOneBehind()
    let disk = cluster.devices[leader]
    let newest = try #require(disk.paths.last { $0.hasSuffix(".snapshot") })
    disk.flipBit(newest, at: 100)
    // Nothing is written any more, so no other snapshot comes by itself.
    cluster.isolated = []
    cluster.tick(100)
    #expect(cluster.cores[away].raft.applied == cluster.cores[leader].raft.applied)
    #expect(cluster.cores[away].store.stateHash == cluster.cores[leader].store.stateHash)
  }

  /// The leader had a snapshot for it that was older than what it had, and both went in circles without a pause.
  @Test("A follower that lacks what the leader can't read gets a newer snapshot")
  func unreadableLog() throws {
    var settings = ReplicaSettings()
    settings.raftLimits.tailBytes = 100
    let cluster = try CoreCluster(members: 3, settings: settings)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    let away = try #require([0, 1, 2].first { $0 != leader })
    for number in 0..<10 { put(number, into: cluster, at: leader) }
    cluster.isolated = [away]
    for number in 10..<50 { put(number, into: cluster, at: leader) }
    let disk = cluster.devices[leader]
    let segment = try #require(disk.paths.first { $0.contains("/wal/") })
    // Somewhere among what it lacks.
    for offset in stride(from: 2_000, to: 2_400, by: 16) { disk.flipBit(segment, at: offset) }
    cluster.isolated = []
    cluster.tick(100)
    #expect(cluster.cores[away].store.stateHash == cluster.cores[leader].store.stateHash)
    #expect(cluster.cores[away].counters.snapshotsInstalled == 1)
  }

  /// All that had happened was queued for each watcher at once, however slowly its client read.
  @Test("Watchers of a member that a snapshot has caught up go on from its state")
  func watchersOfOneThatWasAway() throws {
    let (cluster, _, away) = try clusterWithOneBehind()
    let sink = RecordingSink()
    let watched = cluster.cores[away].store.revision
    cluster.act(away) { core in
      core.watch(
        WatchRequest(range: WatchRange(key: [0], rangeEnd: [0]), startRevision: .zero, filter: [], wantsPrevious: false),
        token: 1, sink: sink)
    }
    cluster.isolated = []
    cluster.tick(30)
    let interruptions = sink.replies.compactMap { reply -> (after: Revision, view: StoreView)? in
      if case .watchesInterrupted(let after, let view) = reply.outcome { (after, view) } else { nil }
    }
    #expect(interruptions.map(\.after) == [watched])
    #expect(interruptions.first?.view.revision ?? .zero > watched)
  }

  @Test("Progress vouches for no event of a snapshot that watchers have yet to hear of")
  func progressBesideInstallation() throws {
    let cluster = try CoreCluster(members: 1)
    cluster.tick(30)
    put(1, into: cluster, at: 0)
    let sink = RecordingSink()
    cluster.act(0) { core in
      // As installing a snapshot leaves it, until the events are delivered.
      core.watches.applied(EventBatch(after: Revision(1), through: Revision(2)))
      core.requestProgress(token: 1, sink: sink)
    }
    guard case .progress(let revision)? = sink.replies.first?.outcome else {
      Issue.record("\(sink.replies)")
      return
    }
    #expect(revision == Revision(1))
  }

  @Test("A piece that gets lost is sent again soon, not when the transfer is given up")
  func lostPiece() throws {
    let (cluster, leader, away) = try clusterWithOneBehind()
    cluster.isolated = []
    var lost = 0
    cluster.isLost = { message in
      guard case .snapshotChunk = message, lost == 0 else { return false }
      lost += 1
      return true
    }
    // Half a second until the follower is found to need it, one until the piece is missed.
    cluster.tick(25)
    #expect(lost == 1)
    #expect(cluster.cores[away].raft.applied == cluster.cores[leader].raft.applied)
    #expect(cluster.cores[away].store.stateHash == cluster.cores[leader].store.stateHash)
  }

  @Test("A piece that is sent again because its answer got lost is taken once")
  func lostAnswer() throws {
    let (cluster, leader, away) = try clusterWithOneBehind()
    cluster.isolated = []
    var lost = 0
    cluster.isLost = { message in
      guard case .snapshotProgress = message, lost == 0 else { return false }
      lost += 1
      return true
    }
    cluster.tick(25)
    #expect(lost == 1)
    #expect(cluster.cores[away].store.stateHash == cluster.cores[leader].store.stateHash)
    put(99, into: cluster, at: leader)
    cluster.tick(5)
    #expect(cluster.cores[away].raft.applied == cluster.cores[leader].raft.applied)
  }

  @Test("Over a thin link a snapshot is sent about once, and no heartbeat waits for long", arguments: [4_000, 400])
  func thinLink(kilobitsPerSecond: Int) throws {
    let (cluster, leader, away) = try clusterWithOneBehind()
    var random = RandomSource(seed: 1)
    let bytesPerTick = kilobitsPerSecond * 1_000 / 8 / 10
    // Five seconds of the link's time, in values that don't compress.
    for number in 0..<50 {
      var value: [UInt8] = []
      while value.count < bytesPerTick { value.append(littleEndian: random.next()) }
      let batch = ProposalBatch.one(.put, sink: RecordingSink()) { body in
        [UInt8]("large\(number)".utf8).withUnsafeBytes { body.append(field: 1, bytes: $0) }
        value.withUnsafeBytes { body.append(field: 2, bytes: $0) }
      }
      cluster.act(leader) { $0.submit(batch) }
    }
    var queue: [(message: PeerMessage, arrival: Int)] = []
    // The link's clock counts bytes.
    var (clock, busyUntil, sent, longestWait) = (0, 0, 0, 0)
    cluster.isolated = []
    cluster.isLost = { message in
      guard case .snapshotChunk(let chunk) = message else { return false }
      sent += chunk.bytes.count
      busyUntil = max(busyUntil, clock) + chunk.bytes.count
      longestWait = max(longestWait, busyUntil - clock)
      queue.append((message, busyUntil))
      return true
    }
    for _ in 0..<150 {
      cluster.tick(1)
      clock += bytesPerTick
      while let next = queue.first, next.arrival <= clock {
        queue.removeFirst()
        cluster.act(away) { $0.receive(next.message, from: NodeID(UInt64(leader + 1))) }
      }
    }
    #expect(cluster.cores[away].store.stateHash == cluster.cores[leader].store.stateHash)
    #expect(sent <= Int(cluster.cores[leader].snapshots.newest.file.bytes) * 11 / 10)
    #expect(longestWait < 10 * bytesPerTick, "an election time-out")
  }

  @Test("Chunks reach their full size on a link with a long round trip, and start small again after a time-out")
  func longLink() {
    var pace = SnapshotPace(largestChunkBytes: 1 << 20)
    for _ in 0..<6 { pace.answered(after: .milliseconds(800)) }
    #expect(pace.chunkBytes == 1 << 20 && pace.timeout == .milliseconds(1_600))
    pace.timedOut()
    #expect(pace.chunkBytes == SnapshotPace.smallestChunkBytes && pace.timeout == .milliseconds(3_200))
  }

  /// Each asked for the next piece: every stall doubled what was left to send.
  @Test("What answers a piece that was sent twice asks for nothing more")
  func answersToRepeatedPieces() throws {
    let (cluster, leader, away) = try clusterWithOneBehind()
    cluster.isolated = []
    cluster.isLost = { message in if case .snapshotChunk = message { true } else { false } }
    cluster.tick(10)
    let outgoing = try #require(cluster.cores[leader].snapshots.sender.outgoing.first)
    cluster.act(leader) { core in
      for expected in [1, 1] {
        core.receive(
          .snapshotProgress(index: outgoing.snapshot.metadata.index, offset: 10, accepted: true),
          from: NodeID(UInt64(away + 1)))
        #expect(core.effects.background.count == expected)
      }
    }
  }

  /// The next snapshots came faster than the pieces, and each time the transfer began anew.
  @Test("A snapshot stays as long as it is on its way, however many writes come meanwhile")
  func writesDuringATransfer() throws {
    let (cluster, leader, away) = try clusterWithOneBehind()
    cluster.isolated = []
    cluster.isLost = { message in if case .snapshotChunk = message { true } else { false } }
    cluster.tick(10)
    let outgoing = try #require(cluster.cores[leader].snapshots.sender.outgoing.first)
    for number in 40..<80 { put(number, into: cluster, at: leader) }
    #expect(cluster.cores[leader].snapshots.newest.metadata.index > outgoing.snapshot.metadata.index)
    #expect(cluster.devices[leader].paths.contains(outgoing.snapshot.file.path))
    #expect(cluster.cores[leader].raft.firstIndex <= outgoing.snapshot.metadata.index.next)

    cluster.isLost = { _ in false }
    cluster.tick(25)
    #expect(cluster.cores[away].raft.applied == cluster.cores[leader].raft.applied)
    #expect(cluster.cores[away].store.stateHash == cluster.cores[leader].store.stateHash)
  }

  /// Each is a file as large as the state: a loop of backups, or clients that don't read, could fill the disk.
  @Test("There are only so many snapshots for clients at a time")
  func snapshotsForClients() throws {
    let cluster = try CoreCluster(members: 1)
    cluster.tick(30)
    /// Asks for a snapshot; whoever lets go of the answer has read it.
    func answer() throws -> Reply.Outcome {
      let sink = RecordingSink()
      cluster.act(0) { $0.exportSnapshot(token: 1, sink: sink) }
      return try #require(sink.replies.first).outcome
    }
    var held = try (0..<ReplicaLimits.clientSnapshots).map { _ in try answer() }
    #expect(held.allSatisfy { if case .exported = $0 { true } else { false } })
    guard case .failed(.tooManyRequests) = try answer() else {
      Issue.record("one more than there may be")
      return
    }
    held.removeLast()
    guard case .exported = try answer() else {
      Issue.record("refused, though there is room again")
      return
    }
  }

  private func put(_ number: Int, into cluster: CoreCluster, at member: Int) {
    var body: [UInt8] = []
    [UInt8]("k\(number)".utf8).withUnsafeBytes { body.append(field: 1, bytes: $0) }
    var commands: [UInt8] = []
    body.withUnsafeBytes { CommandBatch.append(.put, body: $0, to: &commands) }
    let batch = ProposalBatch(commands: commands, tokens: [1], sink: RecordingSink())
    cluster.act(member) { $0.submit(batch) }
  }
}
