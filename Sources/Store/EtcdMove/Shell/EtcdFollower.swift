import EtcdMessages
import EtcdProto
import Foundation
import Logging
import MVCC
import Primitives
import Replica
import SwiftProtobuf
import Synchronization

/// The leader's task that keeps the store's keys in sync with etcd. It uses a watch, or a snapshot when a watch can't
/// provide the changes.
struct EtcdFollower: Sendable {
  let context: MoveContext
  let term: Term
  private static let name: String = "following etcd"

  /// Runs until it is cancelled.
  func run() async {
    // A snapshot is much faster than a watch through all of etcd's history.
    var needsSnapshot = context.revision == 1
    var nextSnapshot = ContinuousClock.now
    await context.repeating(Self.name, every: .zero) { etcd in
      guard let phase = context.state?.phase, phase != .failed else { return try await Task.sleep(for: .seconds(0.1)) }
      if phase == .committed { return try await checkUnchanged(etcd) }
      try checkQuota()
      if try await etcd.hasCompacted(context.revision) || needsSnapshot {
        try await Task.sleep(until: nextSnapshot)
        nextSnapshot = .now + MoveLimits.snapshotRetry
        try await copySnapshot(etcd)
      }
      needsSnapshot = false
      try await watch(etcd)
      needsSnapshot = true
    }
  }

  /// Fails the move if etcd accepted writes after the commit, so that the members don't serve stale data.
  private func checkUnchanged(_ etcd: EtcdSource) async throws {
    let (ours, theirs) = (context.revision, try await etcd.head().revision)
    guard theirs > ours else { return try await Task.sleep(for: .seconds(1)) }
    try await context.propose(.changes(.init(after: ours, through: theirs, isCompacted: false, records: [])), in: term)
  }

  private func checkQuota() throws {
    guard context.replica.restrictions.contains(.noSpace) else { return }
    throw MoveFailure("the store is out of space: compact etcd, or restart with a larger --quota-backend-bytes")
  }

  private func propose(_ command: MoveCommand) async throws {
    try checkQuota()
    try await context.propose(command, in: term)
    context.clearProblem(Self.name)
  }

  private func copySnapshot(_ etcd: EtcdSource) async throws {
    context.log.info("copying a snapshot of etcd", metadata: ["after-revision": "\(context.revision)"])
    let snapshot = try await EtcdSnapshot(of: etcd, in: context.directory)
    try await propose(.auth(snapshot.auth()))
    try await snapshot.startReplay(onto: context.replica.view)
    while let command = try await snapshot.nextCommand() { try await propose(command) }
    context.log.info("copied the snapshot of etcd", metadata: ["revision": "\(context.revision)"])
  }

  // MARK: The watch

  private final class Inbox: Sendable {
    let batcher: Mutex<ChangeBatcher>
    init(after revision: Int64) { batcher = Mutex(ChangeBatcher(after: revision)) }
  }

  /// Returns when etcd has compacted revisions that the store lacks.
  private func watch(_ etcd: EtcdSource) async throws {
    let start = context.revision
    let inbox = Inbox(after: start)
    let (arrivals, arrival) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    try await withThrowingTaskGroup(of: Void.self) { group in
      defer { group.cancelAll() }
      group.addTask { try await receive(etcd, after: start, into: inbox) { arrival.yield() } }
      // Events that arrive while one log entry is being written go into the next entry.
      group.addTask {
        for await _ in arrivals {
          if let command = inbox.batcher.withLock({ $0.take(isCompacted: false) }) { try await propose(command) }
        }
        throw CancellationError()
      }
      group.addTask {
        while true {
          let target = context.etcdRevision.withLock { $0 } ?? 0
          let before = context.revision
          try await Task.sleep(for: MoveLimits.silence)
          if before < target, context.revision == before { throw MoveFailure("the watch has stalled") }
        }
      }
      try await group.next()
    }
  }

  private func receive(_ etcd: EtcdSource, after start: Int64, into inbox: Inbox, arrived: () -> Void) async throws {
    let stream: MessageStream<Etcdserverpb_WatchRequest, Etcdserverpb_WatchResponse> =
      try await etcd.client.open("Watch/Watch", requiresLeader: true)
    defer { stream.cancel() }
    try await stream.send(
      .with {
        $0.createRequest.key = Data([0])
        $0.createRequest.rangeEnd = Data([0])
        $0.createRequest.startRevision = start + 1
        $0.createRequest.fragment = true
      })
    while let response = try await stream.next() {
      if response.compactRevision > 0 { return }
      if response.canceled { throw MoveFailure("etcd cancelled the watch: \(response.cancelReason)") }
      try etcd.checkCluster(response.header)
      if response.created { context.clearProblem(Self.name) }
      let hasGap = try inbox.batcher.withLock { batcher in
        for event in response.events {
          // Some releases of etcd leave out the deletions of the compact revision.
          if event.kv.modRevision > batcher.newest + 1 { return true }
          try batcher.add(event.kv.serializedBytes(), revision: event.kv.modRevision, isDeletion: event.type == .delete)
        }
        if !response.fragment { batcher.close(through: batcher.newest) }
        return false
      }
      if hasGap { return }
      arrived()
      try await waitUntil { inbox.batcher.withLock { $0.completeBytes } < MoveLimits.watchedBytes }
    }
    throw MoveFailure("etcd ended the watch")
  }
}
