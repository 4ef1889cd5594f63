import Primitives

/// What a restore or a read goes back to.
public enum ArchiveTarget: Hashable, Sendable, CustomStringConvertible {
  case latest
  /// Microseconds since 1970.
  case time(Int64)
  /// The moment right after the change that made this revision.
  case revision(Int64)

  public var description: String {
    switch self {
    case .latest: "the newest archived change"
    case .time(let time): time.archiveTimeText
    case .revision(let revision): "revision \(revision)"
    }
  }
}

/// The files of one history, and what follows from their names: the spans that can be restored, the way to a target,
/// and the files that have expired.
public struct ArchiveCatalog: Sendable {
  /// Snapshots and changes without a missing entry between them. The files may overlap.
  struct Run: Sendable {
    var after: LogIndex
    /// In ascending order; never empty.
    var files: [ArchiveFile]
    var newest: ArchiveFile { files[files.count - 1] }
  }

  /// A run from its first snapshot on. Every moment in it can be restored.
  public struct Span: Sendable {
    public let snapshot: ArchiveFile
    /// The run's files that end at the snapshot or later, in ascending order.
    let files: [ArchiveFile]

    public var last: LogIndex { files[files.count - 1].last }
    public var startTime: Int64 { snapshot.time }
    public var endTime: Int64 { files.last { $0.time != 0 }?.time ?? 0 }
    public var endRevision: Int64 { files.last { $0.revision != 0 }?.revision ?? 0 }
    public var bytes: UInt64 { files.reduce(0) { $0 + $1.bytes } }
  }

  /// Where a target lies: the entries through `certain` belong to it, and none after `limit` do.
  struct Position: Equatable, Sendable {
    var certain: LogIndex
    var limit: LogIndex
  }

  public let history: UInt64
  /// In ascending order.
  public private(set) var files: [ArchiveFile]

  public init(history: UInt64, files: [ArchiveFile]) {
    self.history = history
    self.files = files.sorted()
  }

  mutating func remove(_ file: ArchiveFile) { files.removeAll { $0 == file } }

  /// In ascending order, with a gap between any two.
  var runs: [Run] {
    var runs: [Run] = []
    for file in files where file.kind != .attachments {
      // A file that overlaps others may join several runs.
      var run: Run = Run(after: file.after, files: [])
      while let previous = runs.last?.newest.last, previous >= run.after {
        var earlier: Run = runs.removeLast()
        earlier.files += run.files
        earlier.after = min(earlier.after, run.after)
        run = earlier
      }
      run.files.append(file)
      runs.append(run)
    }
    return runs
  }

  public var spans: [Span] {
    runs.compactMap { run in
      run.files.first { $0.kind == .snapshot }.map { first in
        Span(snapshot: first, files: run.files.filter { $0.last >= first.last })
      }
    }
  }

  /// The last entry before each gap.
  public var gapStarts: [LogIndex] { runs.dropLast().map(\.newest.last) }

  /// The time of the newest change to the store's state; zero if there is none.
  var newestChange: Int64 { files.last { $0.changed != 0 }?.changed ?? 0 }

  // MARK: Targets

  /// Every place at which a target lies. A time has several if the clock went back and showed it again.
  func positions(of target: ArchiveTarget) -> [Position] {
    switch target {
    case .latest: runs.last.map { [Position(certain: $0.newest.last, limit: $0.newest.last)] } ?? []
    case .time(let time): spans.flatMap { Self.positions(at: time, in: $0) }
    case .revision(let revision): Array(spans.compactMap { Self.position(ofRevision: revision, in: $0) }.prefix(1))
    }
  }

  /// Only the times in entries are compared with each other, since the writers' clocks may differ from the leader's.
  private static func positions(at time: Int64, in span: Span) -> [Position] {
    var found: [Position] = []
    var (before, beforeTime): (LogIndex, Int64) = (span.snapshot.last, span.startTime)
    for file in span.files where file.changed != 0 && file.last > before {
      if beforeTime <= time, time < file.changed { found.append(Position(certain: before, limit: file.last)) }
      (before, beforeTime) = (file.last, file.changed)
    }
    if beforeTime <= time, time <= span.endTime { found.append(Position(certain: span.last, limit: span.last)) }
    return found
  }

  private static func position(ofRevision revision: Int64, in span: Span) -> Position? {
    guard span.snapshot.revision <= revision, let end = span.files.first(where: { $0.revision >= revision }) else {
      return nil
    }
    let start: ArchiveFile = span.files.last { $0.revision != 0 && $0.revision < revision } ?? span.snapshot
    return Position(certain: start.last, limit: end.last)
  }

  /// Where a revision may lie although no name says so; only a replay can tell. A span's last files lack their
  /// revision if their writer had applied further entries.
  func uncertainPosition(ofRevision revision: Int64) -> Position? {
    guard let span = spans.last(where: { $0.snapshot.revision <= revision }),
      let known = span.files.last(where: { $0.revision != 0 }), known.revision < revision, known.last < span.last
    else { return nil }
    return Position(certain: known.last, limit: span.last)
  }

  public func covers(_ target: ArchiveTarget) -> Bool { !positions(of: target).isEmpty }

  /// Whether a target lies before all that can be restored.
  public func begins(after target: ArchiveTarget) -> Bool {
    guard let start = spans.first?.snapshot else { return false }
    switch target {
    case .latest: return false
    case .time(let time): return time < start.time
    case .revision(let revision): return revision < start.revision
    }
  }

  /// The newest snapshot before a position and the changes from there on; nil if some are missing.
  func route(to position: Position) -> (snapshot: ArchiveFile, changes: [ArchiveFile])? {
    guard let run = runs.first(where: { $0.after <= position.certain && position.limit <= $0.newest.last }),
      let snapshot = run.files.last(where: { $0.kind == .snapshot && $0.last <= position.certain })
    else { return nil }
    return (snapshot, Self.changes(among: run.files, after: snapshot.last, through: position.limit))
  }

  static func changes(among files: [ArchiveFile], after start: LogIndex, through end: LogIndex) -> [ArchiveFile] {
    var reached: LogIndex = start
    return files.filter { $0.last > start && $0.after < $0.last }.sorted { $0.after < $1.after }.filter { file in
      guard reached < end, file.after <= reached, file.last > reached else { return false }
      reached = file.last
      return true
    }
  }

  /// Whether a restore of this history's end may have begun another one. A restore raises the revision, so an empty
  /// cluster on a reinstalled machine doesn't follow, and neither does one that ran meanwhile.
  public func precedes(_ other: ArchiveCatalog) -> Bool {
    guard let start = other.spans.first?.snapshot else { return false }
    return spans.allSatisfy { $0.endTime <= start.time && $0.endRevision <= start.revision }
  }

  /// The attachments that belong to the state after an entry.
  func attachments(at index: LogIndex) -> ArchiveFile? {
    files.last { $0.kind == .attachments && $0.last <= index } ?? files.first { $0.kind == .attachments }
  }

  /// The attachments to try for the state after an entry: the right ones, their copies, later ones, and earlier ones.
  func attachmentChoices(at index: LogIndex) -> [ArchiveFile] {
    guard let right = attachments(at: index) else { return [] }
    let others: [ArchiveFile] = files.filter { $0.kind == .attachments && $0 != right }
    let nearest: [ArchiveFile] = others.filter { $0 > right } + others.filter { !($0 > right) }.reversed()
    return [right] + nearest.filter { $0.fingerprint == right.fingerprint }
      + nearest.filter { $0.fingerprint != right.fingerprint }
  }

  // MARK: Retention

  /// The position among `snapshots` of the newest one that is as old as the retention; nil if none is.
  private static func oldestRetained(_ snapshots: [ArchiveFile], retention: Int64, longestStep: Int64) -> Int? {
    var age: Int64 = 0
    for later in snapshots.indices.dropFirst().reversed() {
      age += min(max(snapshots[later].time - snapshots[later - 1].time, 0), longestStep)
      if age >= retention { return later - 1 }
    }
    return nil
  }

  /// Whether some files lie wholly before the retained moments. The files of an earlier encryption key expire so, all at
  /// once: they are the only way to their moments, although the writer can't read them.
  public func hasOutlived(_ some: [ArchiveFile], _ settings: ArchiveSettings) -> Bool {
    let snapshots: [ArchiveFile] = files.filter { $0.kind == .snapshot }
    let oldest: Int? = Self.oldestRetained(
      snapshots, retention: settings.retention.microseconds, longestStep: settings.longestStep)
    return oldest.map { oldest in some.allSatisfy { $0 < snapshots[oldest] && $0.time <= snapshots[oldest].time } }
      ?? false
  }

  /// The files that no retained moment needs: those before the oldest snapshot that stays. The newest one always stays.
  ///
  /// Age is counted back from the newest snapshot, and the time between two snapshots counts as `longestStep` at most.
  /// So neither a clock that leaps ahead nor a cluster that was off for a month empties the archive.
  ///
  /// - Parameters:
  ///   - retention: in microseconds, as is `longestStep`.
  ///   - limit: further snapshots go, with their changes, while the rest has more bytes than this.
  func expired(retention: Int64, longestStep: Int64, limit: UInt64) -> [ArchiveFile] {
    let snapshots: [ArchiveFile] = files.filter { $0.kind == .snapshot }
    guard !snapshots.isEmpty else { return [] }
    var oldest: Int = Self.oldestRetained(snapshots, retention: retention, longestStep: longestStep) ?? 0
    let total: UInt64 = files.reduce(0) { $0 + $1.bytes }
    while true {
      let needed: ArchiveFile? = attachments(at: snapshots[oldest].last)
      let older: [ArchiveFile] = files.prefix { $0 < snapshots[oldest] }.filter { $0 != needed }
      if oldest == snapshots.count - 1 || total - older.reduce(0, { $0 + $1.bytes }) <= limit { return older }
      oldest += 1
    }
  }
}
