import MVCC
import Persistence
import Primitives
import Raft

/// What a member's snapshot holds: the sections of a snapshot file.
///
/// | id | name    | content                                                    |
/// |----|---------|------------------------------------------------------------|
/// | 1  | raft    | u64 index, u64 term, the membership as Raft encodes it     |
/// | 2  | cluster | the members' names and URLs, as `ClusterState` encodes them |
/// | 3  | state   | the state machine, as MVCC's `SnapshotSource` gives it      |
/// | 4  | move    | `MoveState`, only in a cluster that has followed an etcd    |
enum SnapshotContent {
  enum Section: UInt32 {
    case raft = 1
    case cluster = 2
    case state = 3
    case move = 4
    var name: String {
      switch self {
      case .raft: "raft"
      case .cluster: "cluster"
      case .state: "state"
      case .move: "move"
      }
    }
  }

  /// Writes a snapshot file and makes it durable. Blocks.
  ///
  /// - Parameter check: called before each piece; what it throws ends the writing.
  static func write(
    _ task: SnapshotTask, directory: String, identity: ClusterIdentity,
    on fileSystem: any FileSystem, check: () throws -> Void = {}
  ) throws -> SnapshotFile {
    var writer = try SnapshotWriter(
      directory: directory, clusterID: identity.cluster, index: task.metadata.index,
      term: task.metadata.term)
    var raft: [UInt8] = []
    raft.append(littleEndian: task.metadata.index.rawValue)
    raft.append(littleEndian: task.metadata.term.rawValue)
    task.metadata.membership.encode(into: &raft)
    var pieces: [SnapshotPiece] = [
      .section(id: Section.raft.rawValue, name: Section.raft.name), .bytes(raft),
      .section(id: Section.cluster.rawValue, name: Section.cluster.name), .bytes(task.cluster),
      .section(id: Section.state.rawValue, name: Section.state.name),
    ].reversed()
    if let move = task.view.move {
      pieces += [.bytes(move.encoded()), .section(id: Section.move.rawValue, name: Section.move.name)]
    }
    var source = task.view.snapshot()
    do {
      return try writer.write(on: fileSystem) {
        try check()
        let piece = pieces.popLast() ?? source.next().map { .bytes($0) }
        try task.view.checkValues()
        return piece
      }
    } catch {
      _ = writer.abandon().perform(on: fileSystem)
      throw error
    }
  }

  /// Reads a verified snapshot file only as far as its raft section. Blocks.
  static func metadata(_ reader: SnapshotReader) throws -> SnapshotMetadata {
    try metadata(decoding: bytes(of: .raft, in: reader))
  }

  /// Reads a verified snapshot file only as far as its cluster section. Blocks.
  static func cluster(_ reader: SnapshotReader) throws -> ClusterState {
    try bytes(of: .cluster, in: reader).withUnsafeBytes { try ClusterState(decoding: $0) }
  }

  private static func bytes(of section: Section, in reader: SnapshotReader) throws -> [UInt8] {
    var reader: SnapshotReader = reader
    var content: [UInt8] = []
    while let piece = try reader.next() {
      if case .section(section.rawValue, _) = piece { break }
    }
    while case .bytes(let bytes)? = try reader.next() { content += bytes }
    return content
  }

  private static func metadata(decoding section: [UInt8]) throws -> SnapshotMetadata {
    try section.withUnsafeBytes { bytes in
      var reader = ByteReader(bytes)
      return SnapshotMetadata(
        index: LogIndex(try reader.read()), term: Term(try reader.read()),
        membership: try Membership.decode(try reader.readBytes(reader.remaining)))
    }
  }

  /// Builds the state that a verified snapshot file holds. Blocks.
  ///
  /// - Parameter onGrowth: see `RecoveredReplica.open`.
  static func load(
    _ reader: SnapshotReader, within memory: StoreMemory? = nil, onGrowth: () -> Void = {}
  ) throws -> LoadedSnapshot {
    var reader = reader
    func damaged(_ what: String) -> PersistenceError {
      PersistenceError(
        .corrupt, "\(what); an older snapshot or the peers can replace it", path: reader.file.path)
    }
    var raft: [UInt8] = []
    var clusterBytes: [UInt8] = []
    let stateBytes = reader.sections.first { $0.id == Section.state.rawValue }?.contentBytes ?? 0
    var restorer = StoreRestorer(memory: memory, streamBytes: stateBytes)
    var move: [UInt8] = []
    var section: Section?
    var sinceGrowth = 0
    while let piece = try reader.next() {
      switch piece {
      case .section(let id, let name):
        guard let known = Section(rawValue: id) else {
          throw damaged("the snapshot has a section \(name) that this release doesn't know")
        }
        section = known
      case .bytes(let bytes):
        switch section {
        case .raft: raft += bytes
        case .cluster: clusterBytes += bytes
        case .move: move += bytes
        case .state:
          sinceGrowth += bytes.count
          if sinceGrowth >= ReplicaLimits.growthBytes {
            sinceGrowth = 0
            onGrowth()
          }
          try bytes.withUnsafeBytes { try restorer.restore($0) }
        case nil: throw damaged("the snapshot has content before its first section")
        }
      }
    }
    let metadata = try metadata(decoding: raft)
    guard metadata.index == reader.file.index, metadata.term == reader.file.term else {
      throw damaged("the snapshot's header and its raft section disagree")
    }
    let store = try restorer.finish()
    if !move.isEmpty { store.restoreMove(try move.withUnsafeBytes { try MoveState(encoded: $0) }) }
    return LoadedSnapshot(
      summary: SnapshotSummary(metadata: metadata, file: reader.file),
      store: store,
      cluster: try clusterBytes.withUnsafeBytes { try ClusterState(decoding: $0) })
  }
}
