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
}
