import Foundation
import Glibc
import StoreMember
import TestKit
import Testing

@Suite(.enabled(if: geteuid() == 0)) struct DataOwnerTests {
  private let folder = TestFolder()

  private func create(_ paths: String...) throws {
    for path in paths {
      let file = URL(fileURLWithPath: "\(folder.path)/\(path)")
      try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
      try Data().write(to: file)
    }
  }

  private func owners(_ paths: String...) -> [uid_t] {
    paths.map { path in
      var facts = stat()
      stat("\(folder.path)/\(path)", &facts)
      return facts.st_uid
    }
  }

  @Test func `the member gets what root has written, and nothing else`() throws {
    try create("data/snap/1.snapshot", "data/wal/rebuilding/1.wal", "data/notes", "secret", "linked")
    try #require(chown("\(folder.path)/data/snap", 1234, 1234) == 0)
    try create("data/replaced")
    try #require(chown("\(folder.path)/data/replaced", 1234, 1234) == 0)
    let owner = try #require(DataOwner(of: "\(folder.path)/data"))
    try #require(unlink("\(folder.path)/data/replaced") == 0)
    try create("data/replaced")
    try create("data/salvaged", "data/wal/2.wal", "data/damaged-0/snap/1.snapshot")
    try #require(symlink("\(folder.path)/secret", "\(folder.path)/data/wal/3.wal") == 0)
    try #require(link("\(folder.path)/linked", "\(folder.path)/data/wal/4.wal") == 0)
    owner.giveBack()
    #expect(
      owners("data/salvaged", "data/wal/2.wal", "data/wal/rebuilding/1.wal", "data/damaged-0/snap/1.snapshot")
        == [1234, 1234, 1234, 1234])
    #expect(owners("data/replaced", "data/notes", "secret", "linked") == [1234, 0, 0, 0])
  }

  @Test func `a new directory goes to the owner of the folder above it`() throws {
    try create("home/other")
    try #require(chown("\(folder.path)/home", 1234, 1234) == 0)
    #expect(DataOwner(of: "\(folder.path)/home/new/data") == nil)
    let owner = try #require(DataOwner(of: "\(folder.path)/home/new/data", mayBeNew: true))
    try create("home/new/data/snap/1.snapshot")
    owner.giveBack()
    #expect(
      owners("home/new", "home/new/data", "home/new/data/snap/1.snapshot", "home/other") == [1234, 1234, 1234, 0])
  }
}
