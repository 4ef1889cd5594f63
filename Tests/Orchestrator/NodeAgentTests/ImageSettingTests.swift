import Glibc
import Linux
import TestKit
import Testing

@testable import Containers

@Suite("An image's user and stop signal") struct ImageSettingTests {
  @Test(arguments: [
    ("/base/users", 44), ("../base/users", 44), ("../../../alias/users", 44), ("passwd", 0), ("/missing", 0),
  ])
  func `a linked passwd file is found in another layer`(target: String, group: Int) throws {
    let folder = TestFolder()
    let (lower, upper) = (folder.path + "/lower", folder.path + "/upper")
    for path in [lower + "/base", lower + "/etc", upper + "/etc"] { try Disk.makeDirectories(path) }
    try Disk.write(Array("web:x:33:44::/:\n".utf8), to: lower + "/base/users", isDurable: false)
    try Disk.write(Array("hidden:x:33:55::/:\n".utf8), to: lower + "/etc/passwd", isDurable: false)
    #expect(symlink(target, upper + "/etc/passwd") == 0 && symlink("base", upper + "/alias") == 0)
    let identity = try UserLookup(layers: [lower, upper]).resolve("33", userID: nil, groupID: nil)
    #expect(Int(identity.group) == group)
    withExtendedLifetime(folder) {}
  }

  @Test func `stop signals are known by name`() throws {
    let numbers = try ["SIGRTMIN+4", "RTMIN+3", "SIGRTMAX-1", "SIGRTMAX", "sigpipe"].map(CrunRuntime.signal)
    #expect(numbers == [38, 37, 63, 64, 13])
    #expect(throws: RuntimeError.self) { try CrunRuntime.signal("SIGRTMIN+31") }
  }
}
