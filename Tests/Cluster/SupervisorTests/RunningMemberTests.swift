import Foundation
import Machines
import TestKit
import Testing

@Suite struct RunningMemberTests {
  private let folder: TestFolder = TestFolder()

  @Test func aMemberThatOutlivesItsSupervisorCounts() throws {
    try FileManager.default.createDirectory(atPath: folder.path + "/store/m1/wal", withIntermediateDirectories: true)
    let lock = open(folder.path + "/store/m1/wal/LOCK", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    defer { close(lock) }
    #expect(try !DataDirectory.isRunning(folder.path))
    try #require(flock(lock, LOCK_EX) == 0)
    #expect(try DataDirectory.isRunning(folder.path))
  }
}
