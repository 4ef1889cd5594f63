import Backup
import Foundation
import TestKit
import Testing

struct RestoreCheckTests {
  private let folder = TestFolder()

  /// Keys outlast a store that was wiped or restored, whose successor would then expire the lost cluster's backups.
  @Test func retentionKeepsItsRecordsWithTheStore() throws {
    let saver = SnapshotSaver(dataDirectory: folder.path, endpoints: [], machine: "m")
    #expect(saver.idDirectory == folder.path + "/pki")
    for name in ["m1/snap", "m1/wal", "m2/snap"] {
      try FileManager.default.createDirectory(atPath: "\(folder.path)/store/\(name)", withIntermediateDirectories: true)
    }
    #expect(saver.idDirectory == folder.path + "/store/m1")
  }

  @Test(arguments: ["store", "store/m1/LOCK"]) func anUnreadableLockIsNotAFreeOne(name: String) throws {
    let restore = ClusterRestore(directory: folder.path, storePorts: [], bump: 0)
    try restore.checkNothingRuns()
    try folder.makeUnreadable(name)
    #expect(throws: (any Error).self) { try restore.checkNothingRuns() }
  }

  @Test func noSnapshotIsSavedWithoutItsRanges() async throws {
    let path = try folder.makeUnreadable("machine.json")
    let saver = SnapshotSaver(dataDirectory: folder.path, endpoints: [], machine: "m")
    var failure = ""
    do { _ = try await saver.save(to: folder.path + "/s.tar", needsQuorum: false) } catch { failure = "\(error)" }
    #expect(failure.contains("cannot read \(path)"))
  }
}
