import MVCC
import Persistence
import Primitives
import Raft

/// A member's state outside of a member: a snapshot file, and committed entries applied to it as the members did.
public final class ReplayedState {
  public let store: Store
  private var cluster: ClusterState
  private var metadata: SnapshotMetadata

  /// The last entry that was applied, in whole or in part.
  public var index: LogIndex { metadata.index }
  public var history: UInt64 { cluster.history }

  /// Loads a member's own kind of snapshot file. Blocks.
  public init(snapshot path: String, within memory: StoreMemory?, fileSystem: any FileSystem) throws {
    let reader: SnapshotReader = try SnapshotReader(path: path, clusterID: nil, fileSystem: fileSystem)
    let loaded: LoadedSnapshot = try SnapshotContent.load(reader, within: memory)
    (store, cluster, metadata) = (loaded.store, loaded.cluster, loaded.summary.metadata)
    store.refusals = cluster.refusals
  }

  /// Goes on from a member's newest snapshot.
  init(_ recovered: RecoveredReplica) {
    store = recovered.store
    cluster = recovered.cluster
    metadata = recovered.snapshot.metadata
    store.refusals = cluster.refusals
  }

  var level: FeatureLevel { cluster.level }

  /// Applies the next entry.
  ///
  /// - Parameter revision: if set, the entry's commands are applied only until the store has reached it.
  public func apply(_ entry: Entry, until revision: Revision? = nil) {
    if store.isReleaseDue(afterGrowth: ReplicaLimits.growthBytesPerTurn) { releaseMemory() }
    (metadata.index, metadata.term) = (entry.index, entry.term)
    if let command = ClusterCommand.carried(by: entry) {
      // Alarms decide which of the later commands take effect.
      cluster.apply(command)
      store.refusals = cluster.refusals
    }
    guard entry.kind == .normal, !entry.payload.isEmpty, entry.payload.first != ClusterCommand.marker else { return }
    for payload in revision == nil ? [entry.payload] : CommandBatch.split(entry.payload) {
      if let revision, store.revision >= revision { return }
      _ = store.apply(payload, at: entry.index, term: entry.term, wantsResults: false)
    }
  }

  /// Frees what was compacted, and moves values out of memory as far as the budget demands.
  public func releaseMemory() {
    store.releaseMemory(inSlicesOf: ReplicaLimits.maintenanceRecordsPerSlice)
  }

  public func snapshotTask() -> SnapshotTask {
    SnapshotTask(metadata: metadata, view: store.publish(), cluster: cluster.encode())
  }
}

extension SnapshotTask {
  /// Writes a snapshot file that belongs to no member's directory, and reads it back. Blocks.
  ///
  /// - Parameter check: called before each piece; what it throws ends the writing.
  public func write(
    into directory: String, on fileSystem: any FileSystem, check: () throws -> Void = {}
  ) throws -> SnapshotFile {
    let file: SnapshotFile = try SnapshotContent.write(
      self, directory: directory, identity: ClusterIdentity(cluster: 0, member: NodeID(0)), on: fileSystem, check: check
    )
    return try SnapshotReader(path: file.path, clusterID: nil, fileSystem: fileSystem).file
  }
}
