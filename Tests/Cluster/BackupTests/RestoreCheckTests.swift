import Backup
import TestKit
import Testing

struct RestoreCheckTests {
  private let folder = TestFolder()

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
