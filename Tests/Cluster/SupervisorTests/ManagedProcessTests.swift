import ClusterPlan
import Linux
import TestKit
import Testing

@testable import Supervisor

@Suite struct ManagedProcessTests {
  @Test func aPartRestartsThoughItsLogCannotBeOpened() throws {
    let folder = TestFolder()
    let part = ManagedProcess(name: "part", arguments: ["-c", "exit 7"], logPath: folder.path + "/part.log")
    part.executable = "/bin/sh"
    for _ in 0..<2 {
      try part.start()
      part.waitForEnd()
      #expect(part.end == .code(7))
      try Disk.removeTree(folder.path)
    }
  }
}
