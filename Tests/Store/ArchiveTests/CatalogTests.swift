import Primitives
import Testing

@testable import Archive

extension ArchiveFile {
  static func changes(_ after: UInt64, _ last: UInt64, at time: Int64, by writer: UInt64 = 1) -> ArchiveFile {
    var file = ArchiveFile(.changes, after: LogIndex(after), last: LogIndex(last), writer: NodeID(writer))
    (file.revision, file.changed, file.completeUntil, file.bytes) = (Int64(last), after == last ? 0 : time, time, 10)
    return file
  }

  static func snapshot(_ last: UInt64, at time: Int64) -> ArchiveFile {
    var file = changes(last, last, at: time)
    (file.kind, file.bytes) = (.snapshot, 100)
    return file
  }
}

@Suite struct CatalogTests {
  private func positions(_ files: [ArchiveFile], _ target: ArchiveTarget) -> [ClosedRange<UInt64>] {
    ArchiveCatalog(history: 1, files: files).positions(of: target).map { $0.certain.rawValue...$0.limit.rawValue }
  }

  @Test func onlyANameThatTheArchiveMakesIsRead() {
    let file = ArchiveFile.changes(7, 9, at: 1_800_000_000_000_001, by: 0xAB)
    #expect(file.name == "00000000000000000009-7-9-1800000000000001-1800000000000001-0-ab.changes")
    #expect(ArchiveFile(name: file.name, bytes: 10) == file)
    #expect(file.changed.archiveTimeText == "2027-01-15T08:00:00.000001Z")
    for name in [file.name + ".tmp", "." + file.name, String(file.name.dropFirst()), ".ab.tmp", "notes.txt"] {
      #expect(ArchiveFile(name: name, bytes: 0) == nil, "\(name)")
    }
  }

  @Test func overlappingFilesFormOneSpanAndAMissingEntryEndsIt() {
    let catalog = ArchiveCatalog(
      history: 1,
      files: [
        .snapshot(5, at: 50), .changes(5, 8, at: 80), .changes(12, 14, at: 140), .changes(6, 20, at: 200, by: 2),
        .changes(21, 25, at: 250), .snapshot(23, at: 230),
      ])
    #expect(catalog.spans.map { $0.startTime...$0.endTime } == [50...200, 230...250])
    #expect(catalog.gapStarts == [LogIndex(20)])
    let route = catalog.route(to: .init(certain: LogIndex(13), limit: LogIndex(14)))
    #expect(route?.changes.map(\.last.rawValue) == [8, 20])
    // Changes without a snapshot before them can't be restored.
    #expect(!catalog.covers(.time(220)) && !catalog.covers(.revision(22)) && catalog.covers(.revision(23)))
  }

  @Test func aTimeLiesInOneFileOrInTheQuietAfterTheLast() {
    let files: [ArchiveFile] = [
      .snapshot(5, at: 50), .changes(5, 8, at: 80), .changes(8, 8, at: 95), .changes(8, 12, at: 120),
      .changes(12, 12, at: 300),
    ]
    let expected: [(Int64, [ClosedRange<UInt64>])] = [
      (49, []), (50, [5...8]), (80, [8...12]), (119, [8...12]), (120, [12...12]), (300, [12...12]), (301, []),
    ]
    for (time, places) in expected { #expect(positions(files, .time(time)) == places, "\(time)") }
  }

  @Test func aRevisionIsAlsoSoughtInTheLastFilesThatNameNone() {
    var (beforeGap, last) = (ArchiveFile.changes(8, 12, at: 120), ArchiveFile.changes(25, 30, at: 300))
    (beforeGap.revision, last.revision) = (0, 0)
    let whole: [ArchiveFile] = [.snapshot(5, at: 50), .changes(5, 8, at: 80)]
    func sought(_ revision: Int64, in files: [ArchiveFile]) -> ClosedRange<UInt64>? {
      ArchiveCatalog(history: 1, files: files).uncertainPosition(ofRevision: revision)
        .map { $0.certain.rawValue...$0.limit.rawValue }
    }
    let files = whole + [beforeGap, .snapshot(25, at: 250), last]
    #expect([4, 8, 9, 25, 26].map { sought($0, in: files) } == [nil, nil, 8...12, nil, 25...30])
    #expect(sought(9, in: whole) == nil)
  }

  @Test func aTimeThatTheClockShowedTwiceHasTwoPositions() {
    let files: [ArchiveFile] = [
      .snapshot(1, at: 100), .changes(1, 2, at: 200), .changes(2, 3, at: 300), .changes(3, 4, at: 210),
      .changes(4, 5, at: 400),
    ]
    #expect(positions(files, .time(250)) == [2...3, 4...5])
    #expect(positions(files, .time(150)) == [1...2] && positions(files, .time(350)) == [4...5])
  }

  @Test func retentionKeepsTheSnapshotBeforeTheOldestRetainedMoment() {
    func oldestKept(times: [Int64], limit: UInt64 = .max) -> UInt64? {
      let files: [ArchiveFile] = zip(1..., times).flatMap { number, time -> [ArchiveFile] in
        [.snapshot(10 * number, at: time), .changes(10 * number, 10 * number + 10, at: time + 1)]
      }
      let expired = ArchiveCatalog(history: 1, files: files).expired(retention: 250, longestStep: 200, limit: limit)
      let spans = ArchiveCatalog(history: 1, files: files.filter { !expired.contains($0) }).spans
      return spans.count == 1 ? spans[0].snapshot.last.rawValue : nil
    }
    #expect(oldestKept(times: [100, 200, 300, 400, 500]) == 20)
    #expect(oldestKept(times: [100, 200, 300, 400, 9_000_000]) == 30, "the clock leaps ahead")
    #expect(oldestKept(times: [600, 700, 800, 900, 5]) == 10, "the clock goes back")
    #expect(oldestKept(times: [100, 200, 300, 400, 500], limit: 240) == 40)
    #expect(oldestKept(times: [100, 200, 300, 400, 500], limit: 1) == 50, "the newest snapshot stays")
  }

  @Test func theKeysOfTheOldestSnapshotStay() {
    let keys: [ArchiveFile] = [1, 2, 30].map { (index: UInt64) in
      var file = ArchiveFile.changes(index, index, at: Int64(index))
      file.kind = .attachments
      return file
    }
    let catalog = ArchiveCatalog(history: 1, files: keys + [.snapshot(20, at: 100)])
    #expect(catalog.expired(retention: 1, longestStep: 1, limit: .max) == [keys[0]])
    #expect([0, 29, 30].map { catalog.attachments(at: LogIndex($0)) } == [keys[0], keys[1], keys[2]])
  }

  @Test func theFilesOfAnotherKeyStayUntilTheRetentionHasPassed() {
    let settings = ArchiveSettings(interval: .seconds(1), retention: .microseconds(400))
    func hasOutlived(snapshots count: UInt64, _ others: ArchiveFile) -> Bool {
      let own: [ArchiveFile] = (1...count).map { .snapshot(10 * $0, at: 100 * Int64($0)) }
      return ArchiveCatalog(history: 1, files: own).hasOutlived([others], settings)
    }
    #expect(!hasOutlived(snapshots: 4, .changes(1, 5, at: 50)) && hasOutlived(snapshots: 5, .changes(1, 5, at: 50)))
    #expect(!hasOutlived(snapshots: 5, .changes(40, 45, at: 450)), "a member still writes with that key")
  }

  @Test func aDamagedFileOfKeysIsReplacedByItsCopyFirst() {
    let keys: [ArchiveFile] = [(1, 7), (10, 8), (20, 9), (30, 8)].map { (index: UInt64, fingerprint: UInt32) in
      var file = ArchiveFile.changes(index, index, at: Int64(index))
      (file.kind, file.fingerprint) = (.attachments, fingerprint)
      return file
    }
    #expect(
      ArchiveCatalog(history: 1, files: keys).attachmentChoices(at: LogIndex(15)) == [1, 3, 2, 0].map { keys[$0] })
  }

  @Test func onlyLaterFilesWithTheMembersIDThatItDidNotWriteRevealAnOriginal() throws {
    let settings = ArchiveSettings(interval: .seconds(1), retention: .seconds(3_600))
    let start = Instant(nanoseconds: 0)
    var watch = try #require(
      CloneWatch(
        member: NodeID(1), history: 1, files: [.snapshot(5, at: 50)], settings: settings, time: 100, now: start))
    watch.willWrite(.changes(5, 6, at: 110))
    let harmless: [ArchiveFile] = [.changes(5, 6, at: 110), .changes(5, 7, at: 120, by: 2), .changes(5, 5, at: 90)]
    #expect(!watch.findsOriginal(among: harmless) && watch.findsOriginal(among: harmless + [.changes(5, 5, at: 130)]))
    #expect(!watch.isOver(at: start.advanced(by: settings.idleInterval * 2)))
  }
}
