import Glibc
import KubeAPI
import Linux
import TestKit
import Testing

@testable import Containers

@Suite("An image's user and stop signal") struct ImageSettingTests {
  @Test(arguments: [
    ("/base/users", 44), ("../base/users", 44), ("../../../alias/users", 44), ("/missing", 0),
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

  @Test func `an unreadable passwd file is not an empty one`() throws {
    let folder = TestFolder()
    let path = folder.path + "/etc/passwd"
    try Disk.makeDirectories(folder.path + "/etc")
    #expect(try UserLookup(layers: [folder.path]).resolve("33", userID: nil, groupID: nil).group == 0)
    let damages: [() throws -> Void] = [
      { symlink("passwd", path) }, { mkdir(path, 0o700) },
      { try Disk.write([UInt8](repeating: 35, count: 3 << 20), to: path, isDurable: false) },
    ]
    for damage in damages {
      try damage()
      let error = #expect(throws: RuntimeError.self) { try UserLookup(layers: [folder.path]) }
      #expect(String(describing: error).contains("cannot read the image's /etc/passwd"))
      try Disk.removeTree(path)
    }
    withExtendedLifetime(folder) {}
  }

  @Test(arguments: ["2147483648", "4294967295", "+4294967295", "4294967296", "-1", "99999999999999999999"])
  func `an id out of range is refused wherever the image names it`(id: String) throws {
    let lookup = UserLookup(
      passwd: "big:x:\(id):5\nweb:x:33:\(id)\n\(id):x:7:7\n", group: "big:x:\(id):\n\(id):x:7:\n")
    for user in [id, "5:\(id)", "big", "web", "33", "5:big"] {
      #expect(throws: RuntimeError.self, "\(user)") { try lookup.resolve(user, userID: nil, groupID: nil) }
      #expect(try lookup.resolve(user, userID: 33, groupID: 9).group == 9)
    }
  }

  @Test func `the largest id is accepted, also among the further groups`() throws {
    let identity = try UserLookup(passwd: "", group: "").resolve("2147483647:2147483647", userID: nil, groupID: nil)
    #expect(identity == .init(user: 2_147_483_647, group: 2_147_483_647, groups: []))
    try ImageUser.check(resolved: ["uid": 1, "gid": 1, "additionalGids": [2_147_483_647]])
    #expect(throws: RuntimeError.self) { try ImageUser.check(resolved: ["additionalGids": [1, 2_147_483_648]]) }
    #expect(throws: RuntimeError.self) { try ImageUser.check(resolved: ["uid": 1, "gid": 4_294_967_295]) }
  }

  @Test func `entries are split and compared by bytes`() throws {
    let lookup = UserLookup(passwd: "\u{212A}:x:0:0\r\nK:x:3:4\r\n", group: "a:x:5:K\r\nb:x:6:\u{212A}\r\n")
    let identity = try lookup.resolve("K", userID: nil, groupID: nil)
    #expect(identity == .init(user: 3, group: 4, groups: [5], isListed: true))
  }

  @Test func `stop signals are known by name`() throws {
    let numbers = try ["SIGRTMIN+4", "RTMIN+3", "SIGRTMAX-1", "SIGRTMAX", "sigpipe"].map(CrunRuntime.signal)
    #expect(numbers == [38, 37, 63, 64, 13])
    #expect(throws: RuntimeError.self) { try CrunRuntime.signal("SIGRTMIN+31") }
  }
}
