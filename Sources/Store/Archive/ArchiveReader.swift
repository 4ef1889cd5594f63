import MVCC
import Persistence
import Primitives
import Raft
import Replica

/// Rebuilds past states from the files of one history. Every method blocks.
///
/// A file is verified when it is needed. A damaged one is left out, and the reader looks for another way to its target,
/// such as from an older snapshot. It never settles for another moment than the one that it was asked for.
public struct ArchiveReader {
  /// A file that can't be used.
  public struct Damage: Error, CustomStringConvertible {
    public let file: ArchiveFile
    let reason: String

    public init(_ file: ArchiveFile, reason: String) { (self.file, self.reason) = (file, reason) }

    public var description: String { "\(file.name) can't be used: \(reason)" }
  }

  /// The most files of changes, and their bytes, that are fetched at once.
  private static let fetched: (files: Int, bytes: UInt64) = (256, 16 << 20)
  /// The most files of attachments that are tried for one state.
  private static let attachmentTries: Int = 16

  /// The time of the last change in the state that was last returned, or that of its snapshot.
  public private(set) var changeTime: Int64 = 0
  /// Without the damaged files that were met so far.
  public private(set) var catalog: ArchiveCatalog
  public private(set) var damage: [Damage] = []
  private let whole: ArchiveCatalog
  private let folder: String
  private let fileSystem: any FileSystem
  private let memory: StoreMemory?
  private let fetch: ([ArchiveFile]) throws -> Void

  /// - Parameters:
  ///   - memory: what each state is built within; nil for no bound.
  ///   - fetch: brings files into `folder` before they are read, and may remove those of earlier calls. It may throw
  ///     `Damage`.
  public init(
    _ catalog: ArchiveCatalog, folder: String, fileSystem: any FileSystem, memory: StoreMemory? = nil,
    fetch: @escaping ([ArchiveFile]) throws -> Void = { _ in }
  ) {
    (whole, self.catalog, self.folder) = (catalog, catalog, folder)
    (self.fileSystem, self.memory, self.fetch) = (fileSystem, memory, fetch)
  }

  // MARK: One moment

  /// - Throws: `StartFailure`, which names the nearest moments that work.
  public mutating func state(at target: ArchiveTarget) throws -> ReplayedState {
    let positions: [ArchiveCatalog.Position] = whole.positions(of: target)
    guard positions.count <= 1 else {
      let revisions: [String] = positions.compactMap { try? state(at: $0, target) }.map { "\($0.store.revision)" }
      throw StartFailure(
        "the clock went back, and passed \(target) more than once: at the revisions "
          + "\(revisions.joined(separator: " and ")). Give a revision instead of the time")
    }
    if let position = positions.first, let state = try state(at: position, target) { return state }
    let fallback: ArchiveCatalog.Position? =
      switch target {
      case .latest: nil
      // A damaged file isn't needed for a time until which the files before it are complete.
      case .time: catalog.positions(of: target).first
      case .revision(let revision): catalog.uncertainPosition(ofRevision: revision)
      }
    guard let fallback, let state = try state(at: fallback, target) else { throw refusal(of: target) }
    return state
  }

  /// The state after an entry of the log; nil if the archive can't produce it.
  public mutating func state(after index: LogIndex) throws -> ReplayedState? {
    try state(at: ArchiveCatalog.Position(certain: index, limit: index), .latest)
  }

  private mutating func state(at position: ArchiveCatalog.Position, _ target: ArchiveTarget) throws -> ReplayedState? {
    while let (snapshot, changes) = catalog.route(to: position) {
      do {
        let state: ReplayedState = try load(snapshot)
        var changed: Int64 = snapshot.time
        try replay(changes, onto: state) { entry in
          defer { if state.index == entry.index { changed = entry.time ?? changed } }
          guard entry.index <= position.limit else { return false }
          switch target {
          case .time(let time) where entry.index > position.certain && entry.time ?? 0 > time: return false
          case .revision(let revision) where entry.index > position.certain:
            state.apply(entry, until: Revision(revision))
            return state.store.revision.rawValue < revision
          default:
            state.apply(entry)
            return true
          }
        }
        // A move from etcd may skip revisions.
        if case .revision(let revision) = target, state.store.revision.rawValue != revision { return nil }
        changeTime = changed
        return state
      } catch let found as Damage { note(found) }
    }
    return nil
  }

  private mutating func note(_ found: Damage) {
    damage.append(found)
    catalog.remove(found.file)
  }

  private func refusal(of target: ArchiveTarget) -> StartFailure {
    let spans: [ArchiveCatalog.Span] = catalog.spans
    let before: [ArchiveCatalog.Span] = spans.filter { span in
      switch target {
      case .latest: true
      case .time(let time): span.endTime <= time
      case .revision(let revision): span.endRevision < revision
      }
    }
    let after: ArchiveCatalog.Span? = spans.first { $0.last > before.last?.last ?? .zero }
    let nearest: [String] =
      (before.last.map { ["\($0.endTime.archiveTimeText) (revision \($0.endRevision))"] } ?? [])
      + (after.map { ["\($0.startTime.archiveTimeText) (revision \($0.snapshot.revision))"] } ?? [])
    let reason: String =
      damage.first.map { "\($0)" }
      ?? (spans.isEmpty
        ? "the archive has no snapshot yet"
        : before.isEmpty
          ? "the archive begins later"
          : after == nil && whole.runs.last?.newest.last == before.last?.last
            ? "the archive ends earlier" : "the archive has a gap there")
    let advice: String =
      nearest.count > 1
      ? "; the nearest moments that work are \(nearest[0]) and \(nearest[1])"
      : nearest.first.map { "; the nearest moment that works is \($0)" } ?? ""
    return StartFailure("cannot go back to \(target): \(reason)\(advice)")
  }

  /// The attachments that belong to the state after an entry; empty if the archive has none that can be read.
  ///
  /// - Returns: `isExact` is false if only those of another moment could be read.
  public mutating func attachments(at index: LogIndex) throws -> (files: [String: [UInt8]], isExact: Bool) {
    let choices: [ArchiveFile] = whole.attachmentChoices(at: index)
    for file in choices.prefix(Self.attachmentTries) where !damage.contains(where: { $0.file == file }) {
      do {
        try fetch([file])
        return (try content(of: file).attachments(), file.fingerprint == choices[0].fingerprint)
      } catch let found as Damage { note(found) }
    }
    return ([:], choices.isEmpty)
  }

  // MARK: All moments

  /// Replays all spans, oldest first, and passes over damaged files.
  ///
  /// - Parameters:
  ///   - begin: called with the first state, and with the first one after each gap, and its time.
  ///   - changed: called after each entry that made revisions, with the revision before it, and the entry's time.
  public mutating func replayAll(
    begin: (Store, Int64) throws -> Void, changed: (Store, Revision, Int64?) throws -> Void
  ) throws {
    var reached: LogIndex?
    while let span = catalog.spans.first(where: { span in reached.map { span.last > $0 } ?? true }) {
      do {
        let changes: [ArchiveFile] = ArchiveCatalog.changes(
          among: span.files, after: span.snapshot.last, through: span.last)
        let state: ReplayedState = try load(span.snapshot)
        if reached.map({ state.index > $0 }) ?? true {
          try begin(state.store, span.startTime)
          reached = state.index
        }
        try replay(changes, onto: state) { entry in
          let before: Revision = state.store.revision
          state.apply(entry)
          guard entry.index > reached ?? .zero else { return true }
          reached = entry.index
          if state.store.revision > before { try changed(state.store, before, entry.time) }
          return true
        }
        reached = span.last
      } catch let found as Damage { note(found) }
    }
  }

  /// Checks every file's checksums, and leaves the damaged ones out of `catalog`. O(archive).
  public mutating func verify() throws {
    for file in catalog.files {
      do {
        try fetch([file])
        guard file.kind == .snapshot else {
          _ = try content(of: file)
          continue
        }
        _ = try reading(file) { try SnapshotReader(path: $0, clusterID: nil, fileSystem: fileSystem) }
      } catch let found as Damage { note(found) }
    }
  }

  // MARK: Files

  private func reading<Content>(_ file: ArchiveFile, _ body: (String) throws -> Content) throws -> Content {
    do { return try body("\(folder)/\(file.name)") } catch let error as PersistenceError {
      // A full disk is the fault of the scratch folder. The advice in the message is meant for a member's own files.
      if error.code == .diskFull { throw error }
      throw Damage(file, reason: String(error.message.prefix { $0 != ";" }))
    } catch { throw Damage(file, reason: "\(error)") }
  }

  private func load(_ snapshot: ArchiveFile) throws -> ReplayedState {
    try fetch([snapshot])
    return try reading(snapshot) { path in
      let state: ReplayedState = try ReplayedState(snapshot: path, within: memory, fileSystem: fileSystem)
      guard state.history == whole.history, state.index == snapshot.last else {
        throw StartFailure("it holds another state than its name promises")
      }
      return state
    }
  }

  private func content(of file: ArchiveFile) throws -> ArchiveContent {
    try reading(file) { path in
      let bytes: [UInt8] = try fileSystem.read(path, at: 0, count: Int(clamping: fileSystem.size(path) ?? 0))
      return try bytes.withUnsafeBytes { try ArchiveContent(decoding: $0, of: file, history: whole.history) }
    }
  }

  /// Hands `step` each entry after the state once, until it returns false. Compares the result of each whole file with
  /// the hash that the members had.
  private func replay(_ files: [ArchiveFile], onto state: ReplayedState, step: (Entry) throws -> Bool) throws {
    var fetchedEnd: Int = 0
    for (position, file) in files.enumerated() {
      if position == fetchedEnd {
        var bytes: UInt64 = 0
        let more: ArraySlice<ArchiveFile> = files[position...].prefix(Self.fetched.files).dropFirst().prefix {
          bytes += $0.bytes
          return file.bytes + bytes <= Self.fetched.bytes
        }
        try fetch([file] + more)
        fetchedEnd += 1 + more.count
      }
      let content: ArchiveContent = try content(of: file)
      for entry in content.entries where entry.index > state.index {
        guard try step(entry) else { return }
      }
      guard
        file.revision == 0
          || (state.store.revision.rawValue, state.store.stateHash) == (file.revision, content.stateHash)
      else { throw Damage(file, reason: "its changes lead to another state than the members had") }
      state.releaseMemory()
    }
  }
}
