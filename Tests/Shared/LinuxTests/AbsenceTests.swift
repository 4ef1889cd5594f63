import Linux
import TestKit
import Testing

struct AbsenceTests {
  private let folder = TestFolder()

  @Test(arguments: ["missing", "file/below"]) func anAbsentFileIsNoError(name: String) throws {
    try Disk.write([], to: folder.path + "/file", isDurable: false)
    let path = "\(folder.path)/\(name)"
    try Disk.setIfPresent(path, to: "1")
    let bytes = try Disk.ifPresent(Disk.read(path))
    #expect(bytes == nil && !Disk.mayExist(path))
    #expect(try Disk.list(path) + MountTable.list(below: path) == [])
    #expect(try Disk.kindIfPresent(path) == nil)
    #expect(try SecretFiles(directory: folder.path).read(name) == nil)
  }

  @Test func anUnreadableFileIsNotAbsent() throws {
    let path = try folder.makeUnreadable("pki") + "/sa.key"
    #expect(Disk.mayExist(path))
    let calls: [() throws -> Any?] = [
      { try Disk.ifPresent(Disk.read(path)) }, { try Disk.isPresent(path) }, { try Disk.list(path) },
      { try Disk.kindIfPresent(path) }, { try Disk.setIfPresent(path, to: "1") }, { try Disk.closeToOthers(path) },
      { try MountTable.list(below: path) }, { try SecretFiles(directory: folder.path).read("pki/sa.key") },
    ]
    for call in calls {
      let error = #expect(throws: (any Error).self) { _ = try call() }
      #expect(String(describing: error).contains(path))
    }
  }
}
