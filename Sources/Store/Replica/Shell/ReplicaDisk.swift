import MVCC
import Persistence
import Primitives
import Raft
import Synchronization

/// A member's files: its log and its snapshots, and the work on them that blocks.
///
/// What snapshot tasks remember from one to the next (the catalogue, a transfer under way) belongs to the
/// one thread that performs them.
public final class ReplicaDisk: @unchecked Sendable {
  // `catalog` and `receiver` are touched by snapshot tasks only, which one thread performs in order.
  let fileSystem: any FileSystem
  public let identity: ClusterIdentity
  let directory: String
  private let logDirectory: String
  private var catalog: SnapshotCatalog
  private var receiver: SnapshotReceiver?
  /// How many snapshots were written for clients.
  private var exports = 0
  private let isStopping = Atomic(false)
  /// See `RecoveredReplica.open`.
  let onGrowth: @Sendable () -> Void
  /// What a snapshot from the leader is loaded within; nil without a memory budget.
  var memory: MemberMemory?
  /// Called with a damaged file before the member replaces it. To be set before the member runs.
  public var onDamage: @Sendable (PersistenceError) -> Void = { _ in }

  init(
    fileSystem: any FileSystem, identity: ClusterIdentity, directory: String, logDirectory: String,
    catalog: SnapshotCatalog, onGrowth: @escaping @Sendable () -> Void
  ) {
    (self.directory, self.logDirectory) = (directory, logDirectory)
    self.onGrowth = onGrowth
    self.fileSystem = fileSystem
    self.identity = identity
    self.catalog = catalog
  }

  /// Ends what takes long: the snapshots that are being written are given up.
  func stop() { isStopping.store(true, ordering: .relaxed) }

  /// Records an orderly stop in the log, and unlocks it. No write of the log may be running or follow. Blocks.
  public func close() throws(PersistenceError) {
    try WriteAheadLog.close(
      directory: logDirectory, identity: LogIdentity(clusterID: identity.cluster, memberID: identity.member),
      on: fileSystem)
  }

  /// Thrown between two pieces of a snapshot that nobody waits for any more.
  private func checkIsWanted() throws(ReplicaFailure) {
    if isStopping.load(ordering: .relaxed) { throw ReplicaFailure("the member is stopping") }
  }

  /// Carries out a write of the log. Blocks.
  public func perform(_ job: DiskJob) -> DiskResult { job.perform(on: fileSystem) }

  /// Carries out background work. Blocks, for seconds where it writes or verifies a large snapshot.
  public func perform(_ task: BackgroundTask) -> BackgroundResult {
    switch task {
    case .maintenance(let job): return .maintenance(performGently(job))
    case .readLog(let read, let request): return .readLog(read, perform(read.job), request)
    case .takeSnapshot(let task): return .snapshotTaken(take(task))
    case .exportSnapshot(let view, let term, let history, let token, let sink):
      return .snapshotExported(export(view, term, history), token: token, sink: sink)
    case .readSnapshot(let request): return .snapshotPiece(request, readPiece(request))
    case .storeSnapshot(let chunk, let peer): return .snapshotStored(store(chunk), from: peer)
    case .verifySnapshot(let summary):
      do {
        _ = try SnapshotReader(
          path: summary.file.path, clusterID: identity.cluster, fileSystem: fileSystem)
        return .snapshotVerified(summary.metadata.index, damage: nil)
      } catch {
        return .snapshotVerified(summary.metadata.index, damage: "\(error)")
      }
    case .purgeSnapshots(let count):
      // What can't be removed now is found and removed at the next start.
      guard let job = catalog.takePurge(keeping: count) else { return .purged }
      _ = performGently(job)
      return .purged
    case .maintainValues(let values):
      do { try values.maintain() } catch { return .valuesMaintained(failure: error) }
      return .valuesMaintained(failure: nil)
    case .apply(let task):
      if task.spillBytes > 0, let memory, task.spillBytes > memory.spillRoom() { return .applied(nil) }
      return .applied(
        task.store.apply(
          task.entry.payload, at: task.entry.index, term: task.entry.term, wantsResults: task.wantsResults))
    case .measureSpillRoom: return .spillRoom(memory?.spillRoom() ?? .max)
    case .scrub(var scrub):
      do { try scrub.step(bytes: ReplicaLimits.scrubStep.bytes, on: fileSystem) } catch {
        return .scrubbed(scrub, failure: error)
      }
      return .scrubbed(scrub, failure: nil)
    case .noteDamage(let damage):
      onDamage(damage)
      return .noted
    case .deleteDamagedFiles:
      let files: DamagedFiles = DamagedFiles(data: directory, log: logDirectory, fileSystem: fileSystem)
      return .damagedFilesDeleted(folders: files.deleteKeptFiles())
    case .saveMembers(let position):
      return .membersSaved((try? position.write(.members, in: directory, on: fileSystem)) != nil)
    case .endRepair:
      // A note that stays is harmless, and the next start removes it.
      try? ClusterPosition.remove(.repairing, in: directory, on: fileSystem)
      return .noted
    }
  }

  /// Carries out a job, and frees the files that it removes in steps, so that the log's syncs don't wait for them.
  private func performGently(_ job: DiskJob) -> DiskResult {
    fileSystem.removeGradually(job.operations.compactMap { if case .remove(let path) = $0 { path } else { nil } })
    return perform(job)
  }

  /// Builds the state of a snapshot from the leader, for `ReplicaCore.finishLoading`. Blocks, for seconds if it is large.
  public func load(_ file: SnapshotFile) -> Result<LoadedSnapshot, ReplicaFailure> {
    // Removes the value files of the state that was dropped. The core's next attempt reports a failure.
    try? memory?.values.maintain()
    do {
      let reader = try SnapshotReader(path: file.path, clusterID: identity.cluster, fileSystem: fileSystem)
      return .success(try SnapshotContent.load(reader, within: memory?.store, onGrowth: onGrowth))
    } catch {
      return .failure(ReplicaFailure("the leader's snapshot could not be loaded", cause: error))
    }
  }

  private func take(_ task: SnapshotTask) -> Result<SnapshotSummary, ReplicaFailure> {
    do {
      let file = try SnapshotContent.write(
        task, directory: catalog.directory, identity: identity, on: fileSystem, check: checkIsWanted)
      catalog.add(file)
      return .success(SnapshotSummary(metadata: task.metadata, file: file))
    } catch {
      return .failure(ReplicaFailure(cause: error))
    }
  }

  /// Writes a view as a database of etcd's: a file that is no part of the catalogue, and need not be durable.
  private func export(_ view: StoreView, _ term: Term, _ history: UInt64) -> Result<SnapshotExport, ReplicaFailure> {
    let directory = catalog.directory + "/export"
    do {
      if exports == 0 {
        // What an earlier life left behind.
        try fileSystem.perform([.createDirectory(path: directory)])
        for name in try fileSystem.list(directory) {
          try fileSystem.perform([.remove(path: directory + "/" + name)])
        }
      }
      exports += 1
      return .success(
        try SnapshotExport(
          writing: view, term: term, history: history, path: "\(directory)/\(exports)", fileSystem: fileSystem,
          check: checkIsWanted))
    } catch {
      return .failure(ReplicaFailure(cause: error))
    }
  }

  private func readPiece(_ request: SnapshotPieceRequest) -> SnapshotChunk? {
    let file = request.snapshot.file
    let count = Int(
      min(UInt64(request.maximumBytes), file.bytes - min(file.bytes, request.offset)))
    guard
      let bytes = try? fileSystem.read(file.path, at: request.offset, count: count),
      bytes.count == count
    else { return nil }
    return SnapshotChunk(
      term: request.term, index: file.index, snapshotTerm: file.term, offset: request.offset,
      fileBytes: file.bytes, fileChecksum: file.checksum, bytes: bytes)
  }

  private func store(_ chunk: SnapshotChunk) -> SnapshotStored {
    var stored = SnapshotStored(index: chunk.index, offset: 0)
    do {
      var receiver = try receiver(for: chunk)
      // A chunk that came too early is dropped; the answer says where to go on.
      if chunk.offset <= receiver.offset,
        let job = try receiver.append(chunk.bytes, at: chunk.offset)
      {
        try receiver.completed(perform(job), on: fileSystem)
      }
      stored.offset = receiver.offset
      self.receiver = receiver
      if receiver.isComplete {
        self.receiver = nil
        let file = try receiver.install(on: fileSystem)
        catalog.add(file)
        stored.file = file
      }
    } catch {
      receiver = nil
      (stored.failure, stored.isDiskFull) = ("\(error)", error.code == .diskFull)
    }
    return stored
  }

  private func receiver(for chunk: SnapshotChunk) throws(PersistenceError) -> SnapshotReceiver {
    if let receiver, receiver.index == chunk.index, receiver.term == chunk.snapshotTerm,
      receiver.bytes == chunk.fileBytes, receiver.checksum == chunk.fileChecksum
    {
      return receiver
    }
    return try SnapshotReceiver(
      directory: catalog.directory, clusterID: identity.cluster, index: chunk.index,
      term: chunk.snapshotTerm, bytes: chunk.fileBytes, checksum: chunk.fileChecksum,
      fileSystem: fileSystem)
  }
}
