import Linux
import Logging
import MVCC
import Persistence
import Primitives
import Replica

/// Carries out a member's `PendingBump`, before the member serves clients. `RevisionBump` says why.
struct StartBump {
  private let files: HistoryFiles
  /// `--bump-revision`; nil for the default.
  private let amount: Int64?
  private let log: Logger

  init(_ configuration: StoreConfiguration, log: Logger) {
    files = HistoryFiles(in: configuration.dataDirectory, on: LinuxFileSystem())
    amount = configuration.operation.revisionBump
    self.log = log
  }

  /// Whether the member has begun a history alone, and must call `bumpAlone`.
  func isDueAlone(_ recovered: RecoveredReplica, member: NodeID) throws -> Bool {
    guard try files.pendingBump() == .alone else { return false }
    // A forced start that was interrupted may have left the member in its cluster, whose revisions it must keep.
    if amount != 0, recovered.isAlone(member) { return true }
    try files.endBump()
    return false
  }

  /// Raises the revision in the member's files, which must be opened again afterwards. Blocks.
  func bumpAlone(_ recovered: inout RecoveredReplica, disk: ReplicaDisk) throws {
    do {
      let revision: Revision = try recovered.bumpRevision(disk: disk) { amount ?? RevisionBump.clearing(0, from: $0) }
      try files.endBump()
      report(revision)
    } catch {
      throw StartFailure("cannot raise the revision, which takes disk space for one more snapshot", cause: error)
    }
  }

  /// Returns once the restored cluster has raised its revision.
  func bumpWithFounders(_ replica: ReplicaService) async throws {
    guard case .founders(let restored, let used)? = try files.pendingBump() else { return }
    // A member that is not ready may have yet to learn that another founder has done it.
    guard await Readiness.wait(every: .milliseconds(2), until: { replica.status.isReady }) else {
      throw CancellationError()
    }
    while amount != 0, replica.view.compactRevision.rawValue == restored {
      let bump: Int64 = amount ?? RevisionBump.clearing(used, from: restored)
      let command: [UInt8] = CommandBatch.bump(from: restored, to: restored &+ bump)
      let outcome: Reply.Outcome? = await replica.ask(within: .seconds(5)) { token, sink in
        replica.submit(ProposalBatch(commands: command, tokens: [token], sink: sink))
      }
      if case .applied? = outcome { break }
      try await Task.sleep(for: .milliseconds(100))
    }
    // Earlier releases don't know the command. With a snapshot behind it, they never have to apply it.
    await replica.withCore { $0.takeSnapshotSoon() }
    // A full disk must not keep the member from serving. The next start then finds that nothing is left to do.
    try? files.endBump()
    report(replica.view.compactRevision)
  }

  private func report(_ revision: Revision) {
    log.info(
      "the new history goes on from revision {revision}, so clients of earlier ones list their keys again",
      metadata: ["revision": "\(revision)"])
  }
}
