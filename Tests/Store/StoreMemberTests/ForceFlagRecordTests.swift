import Foundation
import Persistence
import Primitives
import TestKit
import Testing

@testable import Replica
@testable import StoreMember

@Suite struct ForceFlagRecordTests {
  private let folder: TestFolder = TestFolder()
  private var record: ForceFlagRecord { ForceFlagRecord(directory: folder.path, fileSystem: LinuxFileSystem()) }

  @Test func theRecordFollowsTheLastStart() throws {
    try record.turnOff()
    #expect(try FileManager.default.contentsOfDirectory(atPath: folder.path).isEmpty)
    #expect(try !record.wasUsed())
    try record.turnOn()
    #expect(try record.isOn())
    try record.turnOff()
    #expect(try !record.isOn() && record.wasUsed())
  }

  @Test(arguments: [1, 2] as [UInt64]) func aMemberThatAnEarlierReleaseForcedCounts(member: UInt64) throws {
    let history = ClusterHistory(.founding, id: 1)
      .forked(.forceNewCluster, id: 2, by: NodeID(1), leaving: [], replacesAncestors: true)
    try HistoryFiles(in: folder.path, on: LinuxFileSystem())
      .save(history, of: ClusterIdentity(cluster: 7, member: NodeID(member)))
    #expect(try record.isOn() == (member == 1))
    try record.turnOff()
    #expect(try !record.isOn())
  }
}
