import MVCC
import Persistence
import Primitives
import SimulatedStorage
import Testing

@testable import Replica

@Suite struct FoundingMarkTests {
  private func restore(member: UInt64, bump: Int64) throws -> SimulatedDisk {
    let disk = SimulatedDisk(seed: member)
    let founders = [1, 2].map { ClusterMember(id: NodeID($0), name: "", peerURLs: [], clientURLs: []) }
    try SnapshotRestore.found(
      Store(), into: "/data", identity: ClusterIdentity(cluster: 1, member: NodeID(member)), founders: founders,
      alarms: [], bump: bump, fileSystem: disk, logSettings: LogSettings(segmentBytes: 16 << 10, preparedSegments: 1))
    disk.crash()
    return disk
  }

  private func mark(_ disk: SimulatedDisk, member: UInt64 = 1) throws -> FoundingMark? {
    try FoundingMark.read(from: "/data", member: NodeID(member), on: disk)
  }

  @Test func equalStatesHaveEqualMarks() throws {
    let first = try #require(try mark(restore(member: 1, bump: 5)))
    #expect(try mark(restore(member: 2, bump: 5), member: 2) == first)
    #expect(try mark(restore(member: 2, bump: 6), member: 2)?.hash != first.hash)
  }

  @Test func aMemberThatWasAddedInItsPlaceHasNone() throws {
    #expect(try mark(restore(member: 1, bump: 0), member: 9) == nil)
  }

  @Test func aDamagedMarkIsNotTakenForNone() throws {
    let disk = try restore(member: 1, bump: 0)
    disk.flipBit("/data/founding", at: 10)
    #expect(throws: PersistenceError.self) { try mark(disk) }
  }
}
