import Foundation
import Persistence
import Primitives
import Raft
import Testing

/// A folder of its own, removed at the end of the test.
final class TemporaryFolder {
  let path: String
  init() throws {
    path = FileManager.default.temporaryDirectory.path + "/martlet-" + UUID().uuidString
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
  }
  deinit { try? FileManager.default.removeItem(atPath: path) }
}

/// The same on a real disk.
@Suite struct LinuxFileSystemTests {
  @Test func theLogSurvivesReopening() throws {
    let folder = try TemporaryFolder()
    let disk = LinuxFileSystem()
    let settings = LogSettings(segmentBytes: 1 << 20, compressionThreshold: 4096)
    func open(after index: LogIndex = .zero, term: Term = .zero) throws -> (
      WriteAheadLog, RecoveredLog
    ) {
      let opened = try WriteAheadLog.recover(
        directory: folder.path + "/member/wal", identity: LogHarness.identity,
        snapshotIndex: index, snapshotTerm: term, fileSystem: disk, settings: settings)
      return (opened.log, opened.recovered)
    }
    var (log, _) = try open()
    var expected: [Entry] = []
    for index in 1...300 as ClosedRange<UInt64> {
      let entries = makeEntries(index, bytes: Int(index) * 50)
      expected += entries
      try log.completed(log.append(hardState: nil, entries: entries).perform(on: disk))
      while let job = log.takeMaintenance() { try log.completed(job.perform(on: disk)) }
    }
    let read = try log.readJob(from: LogIndex(5), through: LogIndex(9), maxBytes: .max)
    #expect(
      try log.entries(of: read, from: read.job.perform(on: disk)) == [Entry](expected[4...8]))
    let locked = #expect(throws: PersistenceError.self) { try open() }
    #expect(locked?.code == .locked)
    try log.close(on: disk)
    let (again, recovered) = try open(after: LogIndex(100), term: Term(1))
    #expect(recovered.entries == [Entry](expected[100...]))
    #expect(again.lastIndex == LogIndex(300))
  }

  /// Large batches go through the page cache, small ones and a segment's zeros past it. They share blocks.
  @Test func largeAndSmallBatchesSurviveEachOther() throws {
    let folder = try TemporaryFolder()
    let disk = LinuxFileSystem()
    func open() throws -> (log: WriteAheadLog, recovered: RecoveredLog) {
      let opened = try WriteAheadLog.recover(
        directory: folder.path + "/wal", identity: LogHarness.identity, snapshotIndex: .zero, snapshotTerm: .zero,
        fileSystem: disk, settings: LogSettings(segmentBytes: 1 << 20, compressionThreshold: nil))
      return (opened.log, opened.recovered)
    }
    var log = try open().log
    let entries = [300_001, 100, 270_003, 280_005, 50, 5_000, 400_007, 9].enumerated().flatMap {
      makeEntries(UInt64($0 + 1), bytes: $1)
    }
    for entry in entries {
      try log.completed(log.append(hardState: nil, entries: [entry]).perform(on: disk))
      while let job = log.takeMaintenance() { try log.completed(job.perform(on: disk)) }
    }
    try log.close(on: disk)
    let isWhole = try open().recovered.entries == entries
    #expect(isWhole)
  }

  @Test func snapshotsSurviveToo() throws {
    let folder = try TemporaryFolder()
    let disk = LinuxFileSystem()
    let directory = folder.path + "/snapshots"
    var catalog = try SnapshotCatalog.open(
      directory: directory, clusterID: 0xC1, fileSystem: disk)
    let sample = SampleSnapshot.large(bytes: 3_000_000)
    var writer = try SnapshotWriter(
      directory: directory, clusterID: 0xC1, index: sample.index, term: sample.term)
    var rest = sample.pieces[...]
    catalog.add(try writer.write(on: disk) { rest.popFirst() })
    var reopened = try SnapshotCatalog.open(
      directory: directory, clusterID: 0xC1, fileSystem: disk)
    #expect(reopened.files == catalog.files)
    let newest = try reopened.newest(disk)
    var reader = try #require(newest.reader)
    #expect(try SampleSnapshot.contents { try reader.next() } == sample.contents)
  }

  @Test func errorsNameThePathAndTheCause() throws {
    let folder = try TemporaryFolder()
    let disk = LinuxFileSystem()
    let path = folder.path + "/none"
    let missing = #expect(throws: PersistenceError.self) {
      try disk.read(path, at: 0, count: 1)
    }
    #expect(missing?.code == .missing)
    #expect(missing?.path == path)
    #expect(missing?.message.contains("No such file or directory") == true)
    #expect(try disk.size(path) == nil)
    // A file where a directory should be.
    _ = try disk.perform(.write(path: path, offset: 0, bytes: .array([1])))
    #expect(throws: PersistenceError.self) {
      try disk.perform(.createDirectory(path: path))
    }
    #expect(throws: PersistenceError.self) { try disk.list(path) }
  }

  @Test func operationsDoWhatTheySay() throws {
    let folder = try TemporaryFolder()
    let disk = LinuxFileSystem()
    let path = folder.path + "/a/b/file"
    _ = try disk.perform(.createDirectory(path: folder.path + "/a/b"))
    _ = try disk.perform(.createDirectory(path: folder.path + "/a/b"))
    _ = try disk.perform(.write(path: path, offset: 3, bytes: .array([1, 2, 3])))
    #expect(try disk.read(path, at: 0, count: 100) == [0, 0, 0, 1, 2, 3])
    #expect(try disk.read(path, at: 99, count: 100) == [])
    _ = try disk.perform(.allocate(path: path, size: 5_000_000))
    #expect(try disk.size(path) == 5_000_000)
    #expect(try disk.read(path, at: 0, count: 6) == [0, 0, 0, 0, 0, 0])
    _ = try disk.perform(.syncData(path: path))
    _ = try disk.perform(.truncate(path: path, size: 10))
    _ = try disk.perform(.rename(from: path, to: path + "2"))
    #expect(try disk.list(folder.path + "/a/b") == ["file2"])
    // The open file is found under its new name only.
    #expect(throws: PersistenceError.self) { try disk.read(path, at: 0, count: 1) }
    #expect(try disk.read(path + "2", at: 0, count: 100).count == 10)
    _ = try disk.perform(.remove(path: path + "2"))
    _ = try disk.perform(.remove(path: path + "2"))
    #expect(try disk.size(path + "2") == nil)
    guard case .space(let available, let total) = try disk.perform(.space(path: folder.path)) else {
      Issue.record("no answer")
      return
    }
    #expect(available > 0 && available <= total)
  }

  /// Whole blocks spare the page cache, and what is behind the last one doesn't.
  @Test func whatNobodyReadsSoonIsThereAllTheSame() throws {
    let folder = try TemporaryFolder()
    let disk = LinuxFileSystem()
    let path = folder.path + "/file"
    var expected: [UInt8] = []
    for count in [4096, 600_000 / 4096 * 4096, 5000, 3, 4096] {
      let bytes = (0..<count).map { UInt8(truncatingIfNeeded: $0 / 7 + expected.count) }
      _ = try disk.perform(.writeUncached(path: path, offset: UInt64(expected.count), bytes: .array(bytes)))
      expected += bytes
      #expect(try disk.read(path, at: 0, count: expected.count + 1) == expected)
    }
    _ = try disk.perform(.syncData(path: path))
    #expect(try LinuxFileSystem().read(path, at: 0, count: expected.count + 1) == expected)
  }

  /// The end of a log is written in whole blocks. What the log had before must still be there, and what others read must
  /// be what was written, whichever way it went.
  @Test func theEndOfALogIsWrittenBehindWhatItHad() throws {
    let folder = try TemporaryFolder()
    let disk = LinuxFileSystem()
    let path = folder.path + "/log"
    let size = 40_000
    _ = try disk.perform(.allocate(path: path, size: UInt64(size)))
    // Not the log's: what is behind its end may go.
    _ = try disk.perform(.write(path: path, offset: 30_000, bytes: .array([9])))
    var expected: [UInt8] = []
    var random = RandomSource(seed: 3)
    var count = 1
    while expected.count + count <= size {
      let bytes = [UInt8](repeating: UInt8(truncatingIfNeeded: expected.count), count: count)
      let place = UInt64(expected.count)
      if random.oneIn(5) {
        _ = try disk.perform(.write(path: path, offset: place, bytes: .array(bytes)))
      } else {
        _ = try disk.perform(.writeEnd(path: path, offset: place, bytes: .array(bytes)))
      }
      _ = try disk.perform(.syncData(path: path))
      expected += bytes
      #expect(try disk.read(path, at: 0, count: expected.count) == expected)
      count = Int(random.below(random.oneIn(8) ? 9_000 : 400)) + 1
    }
    #expect(try disk.size(path) == UInt64(size))
    #expect(try LinuxFileSystem().read(path, at: 0, count: expected.count) == expected)
  }
}
