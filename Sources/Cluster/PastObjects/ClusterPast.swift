import Archive
import Backup
import Foundation
import KubeAPI
import Linux
import MVCC
import Machines
import Persistence
import Primitives
import Replica
import RequestHandlers
import StoreMember

/// A cluster's histories in an archive.
public struct ClusterArchive: Sendable {
  public let source: ArchiveSource
  /// See `ArchiveSource.lineage`.
  private(set) var lineage: [ArchiveCatalog]

  public init(_ catalog: ArchiveCatalog, of source: ArchiveSource, scratch: Scratch) async throws {
    (self.source, lineage) = (source, try await source.lineage(of: catalog, scratch: scratch))
  }

  /// The histories of both, in the order in which they ended.
  public func joined(with other: ClusterArchive) -> ClusterArchive {
    let histories: Set<UInt64> = Set((lineage + other.lineage).map(\.history))
    var joined: ClusterArchive = other
    joined.lineage = other.source.catalogs.filter { histories.contains($0.history) }
    return joined
  }

  /// Without what precedes the last snapshot at or before a revision.
  func from(revision: Int64) -> ClusterArchive {
    var rest: ClusterArchive = self
    for (index, catalog) in lineage.enumerated() {
      guard let start = catalog.files.last(where: { $0.kind == .snapshot && $0.revision <= revision }) else { continue }
      let files: [ArchiveFile] = catalog.files.filter { $0.kind == .attachments || $0.last >= start.last }
      rest.lineage = [ArchiveCatalog(history: catalog.history, files: files)] + lineage[(index + 1)...]
    }
    return rest
  }
}

/// Reads past objects from a snapshot or from the archive of changes, with the cluster's encryption keys.
public struct ClusterPast: Sendable {
  /// One change of one object.
  struct Change: Sendable {
    let key: String
    /// Nil for a deletion.
    let object: Value?
    let revision: Int64
    /// Microseconds since 1970.
    let time: Int64?
    /// False for a change before the archive's beginning or in a gap, which happened at `time` at the latest.
    let isExact: Bool
  }

  /// What lies between the changes.
  enum Mark: Sendable {
    /// A whole state follows, as inexact changes. Unless a restore has made it, changes are missing before it.
    case state(isRestored: Bool)
    /// A history's changes end at this revision.
    case end(Int64)
  }

  /// A restore begins a new log, and the archive takes its first snapshot at once. A history whose oldest snapshot has
  /// more entries than this has lost its beginning.
  private static let foundingEntries: UInt64 = 256
  private static let keyFile: String = "pki/encryption-config.yaml"

  private let keyFiles: [(name: String, bytes: [UInt8])]
  public let scratch: Scratch

  /// - Parameters:
  ///   - dataDirectory: nil for a fresh machine.
  ///   - keyFile: an encryption configuration beside that of the data directory.
  public init(dataDirectory: String?, keyFile: String?, scratch: Scratch) throws {
    let own: String? = dataDirectory.map { "\($0)/\(Self.keyFile)" }.flatMap { Disk.exists($0) ? $0 : nil }
    let paths: [String] = [keyFile, own].compactMap(\.self)
    do { keyFiles = try paths.map { ($0, try Disk.read($0)) } } catch { throw StartFailure(cause: error) }
    self.scratch = scratch
  }

  /// Whether the machine's own encryption configurations are well-formed.
  public var isUsable: Bool { (try? values()) != nil }

  /// - Parameter own: the encryption configuration that the snapshot or the archive holds.
  func values(beside own: [UInt8]? = nil) throws -> StoredValueReader {
    try StoredValueReader(configurations: keyFiles + (own.map { [("the backup's \(Self.keyFile)", $0)] } ?? []))
  }

  /// Calls `body` with the state in a snapshot of the cluster or of its store. Blocks.
  public func read<Outcome>(snapshot path: String, _ body: (PastState) throws -> Outcome) throws -> Outcome {
    // Loading verifies a member's own kind of file.
    guard try SnapshotRestore.isOwnFile(path, fileSystem: LinuxFileSystem()) || SnapshotArchive.isStoreSnapshot(path)
    else { return try read(ClusterBackup(file: path, scratch: scratch), body) }
    if try SnapshotArchive.isStoreSnapshot(path) {
      let snapshot: ClientSnapshotFile = try ClientSnapshotFile(path)
      try snapshot.verify(skipsHashCheck: !snapshot.hasChecksum)
    }
    return try scratch.read(snapshot: path) { try body(PastState(view: $0.publish(), values: values())) }
  }

  /// Calls `body` with the state that a restore would install. Blocks.
  public func read<Outcome>(_ backup: ClusterBackup, _ body: (PastState) throws -> Outcome) throws -> Outcome {
    let keys: [UInt8]? = backup.keys?.files["encryption-config.yaml"].map { Array($0.utf8) }
    return try scratch.read(snapshot: backup.store) {
      try body(PastState(view: $0.publish(), values: values(beside: keys)))
    }
  }

  /// Calls `body` with an archived state.
  public func read<Outcome: Sendable>(
    _ target: ArchiveTarget, in catalog: ArchiveCatalog, of source: ArchiveSource,
    _ body: @escaping @Sendable (PastState) throws -> Outcome
  ) async throws -> Outcome {
    try await source.read(catalog, scratch: scratch) { reader in
      let state: ReplayedState = try reader.state(at: target)
      let keys: [UInt8]? = (try? reader.attachments(at: state.index))?.files[Self.keyFile]
      return try body(PastState(view: state.store.publish(), values: values(beside: keys)))
    }
  }

  /// What `reduce` carries from one history to the next.
  private struct Fold<Outcome: Sendable>: Sendable {
    var outcome: Outcome
    /// The revision of each object that exists, and the store's.
    var live: [String: Int64] = [:]
    var last: Int64 = 0
    var warnings: [String] = []
    /// Whether the history before was read to its end.
    var isComplete: Bool = false
  }

  typealias Prefix = (text: String, isWanted: @Sendable (String) -> Bool)

  /// Folds all archived changes of some objects into `initial`, oldest first. A restore shows as a change whose time
  /// isn't exact.
  ///
  /// - Parameter prefixes: the beginnings of the objects' keys, each with a test for the whole key.
  /// - Returns: and a warning for each damaged file or earlier history, whose changes are missing.
  func reduce<Outcome: Sendable>(
    _ prefixes: [Prefix], in archive: ClusterArchive, into initial: Outcome,
    mark: @escaping @Sendable (inout Outcome, Mark) -> Void = { _, _ in },
    _ add: @escaping @Sendable (inout Outcome, Change) -> Void
  ) async throws -> (outcome: Outcome, warnings: [String]) {
    var fold: Fold<Outcome> = Fold(outcome: initial)
    for catalog in archive.lineage {
      do {
        fold = try await archive.source.read(catalog, scratch: scratch) { [fold] reader in
          try reduce(prefixes, from: fold, &reader, mark, add)
        }
      } catch let failure as StartFailure where catalog.history != archive.lineage.last?.history {
        fold.warnings.append("the earlier history \(ArchiveFile.folder(of: catalog.history)) is left out: \(failure)")
        fold.isComplete = false
      }
    }
    return (fold.outcome, fold.warnings)
  }

  private func reduce<Outcome: Sendable>(
    _ prefixes: [Prefix], from start: Fold<Outcome>, _ reader: inout ArchiveReader,
    _ mark: (inout Outcome, Mark) -> Void, _ add: (inout Outcome, Change) -> Void
  ) throws -> Fold<Outcome> {
    let values: StoredValueReader = try values(
      beside: (try? reader.attachments(at: LogIndex(.max)))?.files[Self.keyFile])
    let ranges: [(keys: KeyPrefix, isWanted: @Sendable (String) -> Bool)] = prefixes.map {
      (KeyPrefix($0.text), $0.isWanted)
    }
    var fold: Fold<Outcome> = start
    func take(_ stored: StoredKey, time: Int64?, isExact: Bool) throws {
      fold.live[stored.key] = stored.value == nil ? nil : stored.revision
      let object: Value? = try values.object(stored)?.object
      add(
        &fold.outcome, Change(key: stored.key, object: object, revision: stored.revision, time: time, isExact: isExact))
    }
    let spans: [ArchiveCatalog.Span] = reader.catalog.spans
    let founding: ArchiveFile? = spans.map(\.snapshot).first { $0.last.rawValue <= Self.foundingEntries }
    try reader.replayAll { store, time in
      let view: StoreView = store.publish()
      mark(&fold.outcome, .state(isRestored: fold.isComplete && view.revision.rawValue == founding?.revision))
      let found: [StoredKey] = try ranges.flatMap { try $0.keys.keys(in: view, where: $0.isWanted) }
      for key in Set(fold.live.keys).subtracting(found.map(\.key)).sorted() {
        try take(StoredKey(key: key, value: nil, revision: fold.last + 1), time: time, isExact: false)
      }
      for stored in found where fold.live[stored.key] != stored.revision {
        try take(stored, time: time, isExact: false)
      }
      fold.last = view.revision.rawValue
    } changed: { store, before, time in
      let view: StoreView = store.publish()
      for range in ranges {
        for stored in try range.keys.changes(in: view, after: before) where range.isWanted(stored.key) {
          try take(stored, time: time, isExact: true)
        }
      }
      fold.last = view.revision.rawValue
    }
    mark(&fold.outcome, .end(fold.last))
    fold.isComplete = fold.last >= spans.last?.endRevision ?? .max
    fold.warnings += reader.damage.map { "\($0); its changes are missing here" }
    return fold
  }

  /// Resolves a query by the newest version of every definition that the archive has seen, deleted ones too.
  func resolve(_ query: ObjectQuery, in archive: ClusterArchive) async throws -> [ObjectQuery.Selection] {
    guard !query.isBuiltIn else { return try query.resolve(definitions: []) }
    let isWanted: @Sendable (String) -> Bool = { _ in true }
    let definitions: [String: Value] = try await reduce(
      [(PastState.definitionsPrefix, isWanted)], in: archive, into: [String: Value]()
    ) { found, change in
      if let object = change.object { found[change.key] = object }
    }.outcome
    return try query.resolve(definitions: definitions.sorted { $0.key < $1.key }.map(\.value))
  }
}
