import Linux
import Logging
import MVCC
import PeerTransport
import Persistence
import Primitives
import Replica

/// Carries out a member's `PendingBump`, before the member serves clients. `RevisionBump` says why.
struct StartBump {
  /// How long clients wait for the snapshot after a bump. A full disk must not keep the member from serving.
  private static let snapshotTimeout: Duration = .seconds(20)
  private static let surveyInterval: Duration = .milliseconds(200)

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

  /// Keeps a restored founder from sending a bump to a member whose release it doesn't know yet.
  func prepare(_ core: inout ReplicaCore) throws {
    if case .founders? = try files.pendingBump() { core.bumpReaders = [] }
  }

  /// Returns once the restored cluster has raised its revision, or is known to do without.
  func bumpWithFounders(_ replica: ReplicaService, security: PeerNetwork.Security?) async throws {
    guard case .founders(let restored, let used)? = try files.pendingBump() else { return }
    // A leader that has restarted with the bump in its log commits nothing, and so isn't ready, until it may send that.
    let survey: Task<Void, any Error> = Task {
      while true {
        _ = await askFounders(replica, security)
        try await Task.sleep(for: Self.surveyInterval)
      }
    }
    defer { survey.cancel() }
    // A member that is not ready may have yet to learn that another founder has done it.
    guard await Readiness.wait(every: .milliseconds(2), until: { replica.status.isReady }) else {
      throw CancellationError()
    }
    // A higher revision comes from another founder's bump, or from clients, who then depend on it.
    if amount != 0, replica.view.revision.rawValue == restored, await allKnowBump(replica, security) {
      try await bump(replica, from: restored, by: amount ?? RevisionBump.clearing(used, from: restored))
    }
    if replica.view.compactRevision.rawValue > restored {
      report(replica.view.compactRevision)
      guard try await coverWithSnapshot(replica) else { return }
      _ = await replica.withCore { $0.bumpReaders = nil }
    }
    // A full disk must not keep the member from serving. The next start then finds that nothing is left to do.
    try? files.endBump()
  }

  /// Waits for a snapshot that includes the bump, so that an earlier release can start from this member's files.
  ///
  /// - Returns: false if there is none in time. The bump then stays pending, and the next start tries again.
  private func coverWithSnapshot(_ replica: ReplicaService) async throws -> Bool {
    guard let index: LogIndex = await replica.withCore({ $0.lastApplied }) else { return false }
    let deadline: ContinuousClock.Instant = .now + Self.snapshotTimeout
    while await replica.withCore({ $0.coverWithSnapshot(through: index) }) != true {
      guard ContinuousClock.now < deadline else { return false }
      try await Task.sleep(for: .milliseconds(5))
    }
    return true
  }

  /// Proposes the bump until it is applied. The first founder's command counts, and the others have no effect.
  private func bump(_ replica: ReplicaService, from restored: Int64, by bump: Int64) async throws {
    let command: [UInt8] = CommandBatch.bump(from: restored, to: restored &+ bump)
    while replica.view.compactRevision.rawValue == restored {
      let outcome: Reply.Outcome? = await replica.ask(within: .seconds(5)) { token, sink in
        replica.submit(ProposalBatch(commands: command, tokens: [token], sink: sink))
      }
      if case .applied? = outcome { return }
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  /// Whether every member that runs can apply a bump. One that can't would go on with other revisions than its peers.
  private func allKnowBump(_ replica: ReplicaService, _ security: PeerNetwork.Security?) async -> Bool {
    guard let earlier: String = await askFounders(replica, security) else { return true }
    log.warning(
      """
      the member at {peer} runs an earlier release, so the revision stays as the restore left it. If this backup was \
      restored before, restart all clients that watch or cache keys
      """, metadata: ["peer": "\(earlier)"])
    return false
  }

  /// Lets the members that can apply a bump have its entry, and returns the URL of one that can't.
  private func askFounders(_ replica: ReplicaService, _ security: PeerNetwork.Security?) async -> String? {
    await withTaskGroup(of: String?.self) { group in
      for url in replica.status.members.flatMap(\.peerURLs) {
        group.addTask {
          guard let report: LogReport = await PeerInquiry.logEnd(at: url, security: security) else { return nil }
          _ = await replica.withCore { core in
            let member: Set<NodeID> = [report.identity.member]
            if report.knowsBump { core.bumpReaders?.formUnion(member) } else { core.bumpReaders?.subtract(member) }
          }
          return report.knowsBump ? nil : url
        }
      }
      var found: String?
      for await url in group { found = found ?? url }
      return found
    }
  }

  private func report(_ revision: Revision) {
    log.info(
      "the new history goes on from revision {revision}, so clients of earlier ones list their keys again",
      metadata: ["revision": "\(revision)"])
  }
}
