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

  private static let keyFile: String = "pki/encryption-config.yaml"

  private let keyFiles: [(name: String, bytes: [UInt8])]
  private let scratch: String

  /// - Parameters:
  ///   - keyFile: an encryption configuration beside that of the data directory.
  ///   - scratch: a folder for temporary files.
  public init(dataDirectory: String, keyFile: String?, scratch: String) throws {
    let paths: [String] = [keyFile].compactMap(\.self) + ["\(dataDirectory)/\(Self.keyFile)"].filter(Disk.exists)
    do { keyFiles = try paths.map { ($0, try Disk.read($0)) } } catch { throw StartFailure(cause: error) }
    self.scratch = scratch
  }

  /// - Parameter own: the encryption configuration that the snapshot or the archive holds.
  func values(beside own: [UInt8]? = nil) throws -> StoredValueReader {
    try StoredValueReader(configurations: keyFiles + (own.map { [("the backup's \(Self.keyFile)", $0)] } ?? []))
  }

  /// Calls `body` with the state in a snapshot of the cluster or of its store. Blocks.
  public func read<Outcome>(snapshot path: String, _ body: (PastState) throws -> Outcome) throws -> Outcome {
    var (file, keys): (String, [UInt8]?) = (path, nil)
    if try SnapshotRestore.isOwnFile(path, fileSystem: LinuxFileSystem()) {
      // Loading verifies this kind of file.
    } else if try SnapshotArchive.isStoreSnapshot(path) {
      let snapshot: ClientSnapshotFile = try ClientSnapshotFile(path)
      try snapshot.verify(skipsHashCheck: !snapshot.hasChecksum)
    } else {
      let archive: SnapshotArchive = try SnapshotArchive(path: path)
      keys = try archive.verify().files["encryption-config.yaml"].map { Array($0.utf8) }
      file = scratch + "/store.db"
      try archive.extractStore(to: file)
    }
    let store: Store
    do {
      let memory: StoreMemory? = try SnapshotRestore.memory(
        MemoryLimit.ofThisProcess?.budget, in: scratch + "/state", fileSystem: LinuxFileSystem())
      store = try SnapshotRestore.load(file, within: memory, fileSystem: LinuxFileSystem())
    } catch { throw StartFailure("cannot read \(path)", cause: error) }
    return try body(PastState(view: store.publish(), values: values(beside: keys)))
  }

  /// Calls `body` with an archived state.
  public func read<Outcome: Sendable>(
    _ target: ArchiveTarget, in catalog: ArchiveCatalog, of source: ArchiveSource,
    _ body: @escaping @Sendable (PastState) throws -> Outcome
  ) async throws -> Outcome {
    try await source.read(catalog, scratch: scratch) { reader in
      let state: ReplayedState = try reader.state(at: target)
      let keys: [UInt8]? = (try? reader.attachments(at: state.index))?[Self.keyFile]
      return try body(PastState(view: state.store.publish(), values: values(beside: keys)))
    }
  }

  /// Folds all archived changes of some objects into `initial`, oldest first.
  ///
  /// - Parameter prefixes: the beginnings of the objects' keys, each with a test for the whole key.
  /// - Returns: and a warning for each damaged file, whose changes are missing.
  func reduce<Outcome: Sendable>(
    _ prefixes: [(text: String, isWanted: @Sendable (String) -> Bool)], in catalog: ArchiveCatalog,
    of source: ArchiveSource, into initial: Outcome, _ add: @escaping @Sendable (inout Outcome, Change) -> Void
  ) async throws -> (outcome: Outcome, warnings: [String]) {
    try await source.read(catalog, scratch: scratch) { reader in
      let values: StoredValueReader = try values(beside: (try? reader.attachments(at: LogIndex(.max)))?[Self.keyFile])
      let ranges: [(keys: KeyPrefix, isWanted: @Sendable (String) -> Bool)] = prefixes.map {
        (KeyPrefix($0.text), $0.isWanted)
      }
      var outcome: Outcome = initial
      var live: [String: Int64] = [:]
      var last: Int64 = 0
      func take(_ stored: StoredKey, time: Int64?, isExact: Bool) throws {
        live[stored.key] = stored.value == nil ? nil : stored.revision
        let object: Value? = try values.object(stored)?.object
        add(&outcome, Change(key: stored.key, object: object, revision: stored.revision, time: time, isExact: isExact))
      }
      try reader.replayAll { store, time in
        let view: StoreView = store.publish()
        let found: [StoredKey] = try ranges.flatMap { try $0.keys.keys(in: view, where: $0.isWanted) }
        for key in Set(live.keys).subtracting(found.map(\.key)).sorted() {
          try take(StoredKey(key: key, value: nil, revision: last + 1), time: time, isExact: false)
        }
        for stored in found where live[stored.key] != stored.revision { try take(stored, time: time, isExact: false) }
        last = view.revision.rawValue
      } changed: { store, before, time in
        let view: StoreView = store.publish()
        for range in ranges {
          for stored in try range.keys.changes(in: view, after: before) where range.isWanted(stored.key) {
            try take(stored, time: time, isExact: true)
          }
        }
        last = view.revision.rawValue
      }
      return (outcome, reader.damage.map { "\($0); its changes are missing here" })
    }
  }

  /// Resolves a query by the newest version of every definition that the archive has seen, deleted ones too.
  func resolve(_ query: ObjectQuery, in catalog: ArchiveCatalog, of source: ArchiveSource) async throws
    -> [ObjectQuery.Selection]
  {
    guard !query.isBuiltIn else { return try query.resolve(definitions: []) }
    let isWanted: @Sendable (String) -> Bool = { _ in true }
    let definitions: [String: Value] = try await reduce(
      [(PastState.definitionsPrefix, isWanted)], in: catalog, of: source, into: [String: Value]()
    ) { found, change in
      if let object = change.object { found[change.key] = object }
    }.outcome
    return try query.resolve(definitions: definitions.sorted { $0.key < $1.key }.map(\.value))
  }
}
