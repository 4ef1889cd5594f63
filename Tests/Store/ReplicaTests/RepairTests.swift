import EtcdWire
import MVCC
import Persistence
import Primitives
import Raft
import SimulatedStorage
import Testing

@testable import Replica

/// Members that have lost a tail, a file or everything.
@Suite struct RepairTests {
  private static let markPath = WriteAheadLog.highWaterMarkPath(in: "/data/wal")

  private let cluster: CoreCluster
  private let leader: Int
  private let victim: Int
  private let third: Int

  init() throws {
    var settings = ReplicaSettings()
    settings.scrubInterval = .seconds(1)
    cluster = try CoreCluster(members: 3, settings: settings)
    cluster.tick(60)
    leader = try #require(cluster.leader)
    (victim, third) = ((leader + 1) % 3, (leader + 2) % 3)
  }

  /// Restarts the victim without a put that it has acknowledged, as after a power loss that damaged its tail.
  private func loseLastPut(isTorn: Bool = false) throws {
    let mark = try #require(cluster.devices[victim].contents(of: Self.markPath))
    let end = Int(cluster.cores[victim].wal.bytesInUse)
    cluster.put(at: leader, answering: RecordingSink())
    try cluster.restart(victim) { disk in
      disk.overwrite(Self.markPath, with: mark)
      let path = "/data/wal/0000000000000001.wal"
      guard isTorn, var bytes = disk.contents(of: path) else { return disk.flipBit(path, at: end) }
      for place in (end + 16)..<(end + 512) { bytes[place] = 0 }
      disk.overwrite(path, with: bytes)
    }
    try #require(cluster.cores[victim].currentStatus().hasDoubtfulTail)
  }

  /// Puts the victim's files aside behind a barrier, and restarts it.
  private func beginRepair(then adjust: (SimulatedDisk) -> Void = { _ in }) throws {
    cluster.isolated = [victim]
    cluster.act(leader) { $0.submit(ClusterPosition.barrier(token: 1, sink: RecordingSink())) }
    let barrier = ClusterPosition(cluster.cores[victim].identity, cluster.cores[leader].currentStatus())
    try cluster.restart(victim) { disk in
      let files = DamagedFiles(data: "/data", log: "/data/wal", fileSystem: disk)
      _ = try files.putAside()
      try files.keepAside(until: barrier)
      adjust(disk)
    }
    cluster.isolated = []
  }

  private var keepsDamagedFiles: Bool { cluster.devices[victim].paths.contains { $0.contains("damaged-0") } }

  @Test func anIdleLeaderSettlesADoubtfulTailWithoutAnElection() throws {
    let term = cluster.cores[leader].raft.term
    try loseLastPut()
    cluster.tick(10)
    #expect(cluster.cores[victim].raft.term == term && cluster.cores[victim].view.revision == Revision(2))
    try cluster.restart(victim) { $0.crash() }
    #expect(!cluster.cores[victim].currentStatus().hasDoubtfulTail)
    cluster.isolated = [leader]
    cluster.tick(40)
    #expect(cluster.leader != leader)
  }

  @Test func aLogThatARepairHasDeletedIsNotTakenForAnUnmountedDisk() throws {
    let disk = cluster.devices[victim]
    try disk.perform([.remove(path: Self.markPath)])
    disk.capacity = disk.usedBytes
    #expect(try !DamagedFiles(data: "/data", log: "/data/wal", fileSystem: disk).deleteIfDiskIsFull().isEmpty)
    let error = #expect(throws: PersistenceError.self) { try RecoveredReplica.owner(of: "/data", fileSystem: disk) }
    #expect(error?.isDamage == true)
  }

  @Test(arguments: [false, true]) func segmentsAreDeletedOnlyBehindAMark(lacksInodes: Bool) throws {
    let disk = cluster.devices[victim]
    try disk.perform([.remove(path: Self.markPath), .syncDirectory(path: "/data/wal")])
    disk.capacity = disk.usedBytes
    disk.setFault { if case .write = $0 { PersistenceError(lacksInodes ? .diskFull : .io, "refused") } else { nil } }
    let deleted = try? DamagedFiles(data: "/data", log: "/data/wal", fileSystem: disk).deleteIfDiskIsFull()
    disk.crash()
    #expect((deleted != nil) == lacksInodes)
    #expect(disk.contents(of: Self.markPath) == (lacksInodes ? [] : nil))
    #expect(disk.paths.contains { $0.hasSuffix(".wal") } == !lacksInodes)
  }

  @Test func aRepairTakesNothingUnreadableForAbsent() throws {
    let disk = cluster.devices[victim]
    let files = DamagedFiles(data: "/data", log: "/data/wal", fileSystem: disk)
    try disk.perform([.createDirectory(path: "/data/wal/damaged-0")])
    #expect(try files.freeName() == "damaged-0")
    disk.capacity = disk.usedBytes
    disk.setFault {
      switch $0 {
      case .list("/data/snap"), .list("/data/wal/damaged-0"), .size("/data/unfinished-repair"):
        PersistenceError(.io, "unreadable")
      default: nil
      }
    }
    let before = disk.paths
    #expect(try files.freeName() == "damaged-1")
    #expect(throws: PersistenceError.self) { try files.putBack() }
    #expect(throws: PersistenceError.self) { try files.deleteIfDiskIsFull() }
    #expect(disk.paths == before)
  }

  @Test(arguments: [false, true]) func aMemberInDoubtSaysWhomItWaitsFor(isTorn: Bool) throws {
    try loseLastPut(isTorn: isTorn)
    cluster.isolated = [leader]
    cluster.tick(120)
    #expect(cluster.leader == nil && cluster.warnings.contains { $0.contains("doesn't vote until it hears from") })
    #expect(cluster.cores[victim].raft.awaitedVoters == [cluster.cores[leader].identity.member])
    let reason = try #require(cluster.cores[victim].currentStatus().waitReason)
    #expect(reason.contains(isTorn ? "for up to 20" : "without a time limit"))
    cluster.tick(110)
    #expect(
      (cluster.leader == third) == isTorn && cluster.warnings.contains { $0.contains("going on without") } == isTorn)
    #expect((cluster.cores[victim].currentStatus().waitReason == nil) == isTorn)
  }

  @Test func noSoundMemberIsRemovedUntilTheRepairHasEnded() throws {
    try beginRepair()
    let victimID = cluster.cores[victim].identity.member
    cluster.isLost = {
      if case .raft(let message) = $0, case .append = message.body { message.to == victimID } else { false }
    }
    func remove() -> String {
      let sink = RecordingSink()
      let command = ClusterCommand.removeMember(cluster.cores[third].identity.member)
      cluster.act(leader) { $0.change(command, token: 1, sink: sink) }
      cluster.tick(12)
      return "\(sink.replies.map(\.outcome))"
    }
    #expect(remove() == "\([Reply.Outcome.failed(.unhealthy)])")
    cluster.isLost = { _ in false }
    cluster.tick(10)
    #expect(remove() == "\([Reply.Outcome.done])")
  }

  @Test(arguments: [true, false]) func damagedFilesGoOnlyIfTheDiskNeedsTheirRoom(isTight: Bool) throws {
    try beginRepair { if isTight { $0.capacity = $0.usedBytes * 5 / 4 } }
    cluster.tick(20)
    #expect(cluster.cores[victim].hasCaughtUp && keepsDamagedFiles != isTight)
    #expect(cluster.warnings.contains { $0.contains("deleted the damaged files") } == isTight)
  }

  @Test func damagedFilesGoWhenTheDiskFillsDuringTheRepair() throws {
    try beginRepair()
    cluster.devices[victim].capacity = cluster.devices[victim].usedBytes
    cluster.isLost = { if case .raft(let message) = $0, case .readResponse = message.body { true } else { false } }
    cluster.tick(20)
    #expect(!keepsDamagedFiles && !cluster.cores[victim].wal.isDiskFull)
  }

  @Test func oneDeletionOfAllLogFilesIsOneRepair() throws {
    let value = [UInt8](repeating: 7, count: 6 << 10)
    for _ in 0..<8 {
      let batch = ProposalBatch.one(.put, sink: RecordingSink()) { body in
        value.withUnsafeBytes { body.append(field: 1, bytes: $0) }
      }
      cluster.act(leader) { $0.submit(batch) }
    }
    let disk = cluster.devices[victim]
    try disk.perform(disk.paths.filter { $0.hasPrefix("/data/wal/") }.map { .remove(path: $0) })
    cluster.tick(400)
    #expect(cluster.recordedRepairs == 1 && disk.contents(of: Self.markPath)?.isEmpty == false)
    try cluster.restart(victim) { $0.crash() }
    cluster.tick(10)
    #expect(cluster.cores[victim].view.revision == Revision(9))
  }
}
