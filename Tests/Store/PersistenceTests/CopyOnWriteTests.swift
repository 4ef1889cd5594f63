import Persistence
import Primitives
import Raft
import SimulatedStorage
import Testing

/// A full disk that copies on write refuses even to overwrite.
@Suite struct CopyOnWriteTests {
  /// A disk that refuses all writes. `isDurable` returns `holdsEverything`.
  private struct FullDisk: FileSystem {
    let base: SimulatedDisk
    let holdsEverything: Bool

    func perform(_ operation: FileOperation) throws(PersistenceError) -> FileAnswer {
      switch operation {
      case .write, .writeEnd, .allocate: throw PersistenceError(.diskFull, "No space left on device")
      default: return try base.perform(operation)
      }
    }

    func isDurable(_ bytes: [UInt8], at offset: UInt64, of path: String) -> Bool { holdsEverything }
  }

  /// The failure may leave a part of the batch, or pages that no later sync would write.
  @Test(arguments: [false, true]) func aBatchThatFoundNoSpaceIsDurableOnceRepeated(failsAtSync: Bool) throws {
    for seed in 1...20 as ClosedRange<UInt64> {
      var harness = try LogHarness(disk: SimulatedDisk(seed: seed))
      try harness.append(makeEntries(1, bytes: 1000))
      harness.disk.setFault { operation in
        switch (operation, failsAtSync) {
        case (.syncData, true), (.writeEnd, false): PersistenceError(.diskFull, "No space left on device")
        default: nil
        }
      }
      // With every second seed, this batch needs a new segment.
      let second = makeEntries(2, bytes: seed % 2 == 0 ? 2000 : 3500)
      let result = harness.log.append(hardState: nil, entries: second).perform(on: harness.disk)
      let repeated = harness.log.jobToRepeat(after: result)
      let job = try #require(repeated)
      #expect(harness.log.isSpaceLow && !harness.log.hasRoom(for: 1) && harness.log.durableIndex == LogIndex(1))
      harness.disk.setFault(nil)
      try harness.log.completed(job.perform(on: harness.disk))
      #expect(!harness.log.isSpaceLow)
      harness.disk.crash()
      #expect(try harness.reopened().recovered.entries == makeEntries(1, bytes: 1000) + second)
    }
  }

  @Test func otherFailuresAreNotRepeated() throws {
    var harness = try LogHarness()
    harness.disk.setFault { _ in PersistenceError(.io, "Input/output error") }
    let result = harness.log.append(hardState: nil, entries: makeEntries(1)).perform(on: harness.disk)
    let job = harness.log.jobToRepeat(after: result)
    #expect(job == nil)
  }

  @Test func aLogOpensWithoutSpaceOnlyIfItsEndIsDurable() throws {
    var harness = try LogHarness()
    try harness.append(makeEntries(1))
    harness.disk.killProcess()
    func open(holdsEverything: Bool) throws -> [Entry] {
      try WriteAheadLog.recover(
        directory: LogHarness.directory, identity: LogHarness.identity,
        fileSystem: FullDisk(base: harness.disk, holdsEverything: holdsEverything), settings: harness.settings
      ).recovered.entries
    }
    let error = #expect(throws: PersistenceError.self) { try open(holdsEverything: false) }
    #expect(error?.code == .diskFull)
    #expect(try open(holdsEverything: true) == makeEntries(1))
  }

  @Test func durableBytesAreComparedWithTheRealDisk() throws {
    let folder = try TemporaryFolder()
    let (disk, path) = (LinuxFileSystem(), folder.path + "/file")
    let bytes = [UInt8](repeating: 7, count: 5000)
    try disk.perform([.allocate(path: path, size: 16 << 10), .write(path: path, offset: 4000, bytes: .array(bytes))])
    // A tmpfs may have no direct reads, and then nothing is known.
    #expect(disk.isDurable(bytes, at: 4000, of: path) == disk.isDurable([0], at: 0, of: path))
    #expect(!disk.isDurable(bytes, at: 4001, of: path))
    #expect(!disk.isDurable([0, 0], at: (16 << 10) - 1, of: path))
  }
}
