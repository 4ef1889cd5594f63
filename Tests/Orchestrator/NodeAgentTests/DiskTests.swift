import Foundation
import Testing

@testable import Linux

@Suite("Files and directories") struct DiskTests {
  @Test func `whatever a container leaves can be removed`() throws {
    let root = NSTemporaryDirectory() + "martlet-tree-\(UUID().uuidString)"
    try Disk.makeDirectories(root)
    try Disk.write([1], to: root + "/file")
    #expect(symlink("/etc", root + "/link") == 0)
    // A name that is no UTF-8, nested four times as deep as a path can be long.
    let name = [CChar](repeating: CChar(truncatingIfNeeded: 0xFF), count: 40) + [0]
    var directory = open(root, O_RDONLY | O_DIRECTORY)
    for _ in 0..<400 {
      let made = mkdirat(directory, name, 0o755)
      #expect(made == 0)
      let inner = openat(directory, name, O_RDONLY | O_DIRECTORY)
      close(directory)
      directory = inner
    }
    close(directory)
    try Disk.removeTree(root)
    #expect(!Disk.exists(root) && Disk.exists("/etc"))
    try Disk.removeTree(root)
  }
}
