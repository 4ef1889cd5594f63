import Foundation
import Persistence
import TestKit
import Testing

@Suite struct GradualRemovalTests {
  @Test(arguments: ["nobody", "reader", "link"])
  func `a removed file stays whole for whoever still has it`(holder: String) throws {
    let folder = TestFolder()
    defer { withExtendedLifetime(folder) {} }
    let (path, size) = (folder.path + "/file", UInt64(20 << 20))
    let fileSystem = LinuxFileSystem()
    try fileSystem.perform([.truncate(path: path, size: size)])
    let reader = holder == "reader" ? FileHandle(forReadingAtPath: path) : nil
    if holder == "link" { try FileManager.default.linkItem(atPath: path, toPath: path + "2") }
    // O_PATH shows the size, and is no reader.
    let witness = open(path, 0o10000000 | O_CLOEXEC)
    defer { close(witness) }
    fileSystem.removeGradually([path])
    #expect(try fileSystem.size(path) == nil)
    let left = try #require(try fileSystem.size("/proc/self/fd/\(witness)"))
    #expect((left < size) == (holder == "nobody"))
    try reader?.close()
  }
}
