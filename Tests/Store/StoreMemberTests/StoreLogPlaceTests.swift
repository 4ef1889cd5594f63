import TestKit
import Testing

@testable import StoreMember

struct StoreLogPlaceTests {
  private let folder = TestFolder()

  @Test(arguments: ["wal-dir", "snap", "other"]) func anUnreadableFileDoesNotMoveTheLog(name: String) throws {
    let other = folder.path + "/other"
    #expect(try StoreLogPlace.settle(data: folder.path, given: other) == StoreLogPlace.directory(of: folder.path))
    #expect(try StoreLogPlace.settle(data: folder.path, given: nil) == folder.path + "/wal")
    try folder.makeUnreadable(name)
    #expect(throws: (any Error).self) { try StoreLogPlace.settle(data: folder.path, given: other) }
  }
}
