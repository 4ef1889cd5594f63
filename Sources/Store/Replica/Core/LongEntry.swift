import MVCC
import Primitives
import Raft

/// A committed entry that takes too long for a turn of the core, such as the deletion of a million keys.
///
/// All members reach the entry at the same time. If they stopped responding while applying it, the leader would lose
/// its term and clients their leases. So the core lends its store to another thread, and keeps an empty one in its
/// place. Meanwhile Raft keeps running, keep-alives are answered, and readers see the view from before the entry. Later
/// entries are committed, and wait to be applied.
///
///     met ──the turn ends──▶ lent ──applied──▶ done ──Raft hands the entry out again──▶ the core has its store back
///                            │  ▲
///         the disk is full   ▼  │ a second later
///                          waiting
final class LongEntry {
  enum State {
    case met
    case lent
    case waiting(until: Instant)
    case done(AppliedEntry)
  }

  static let noRoom: String =
    "a committed deletion fits neither into the memory budget nor on the disk: free some disk space"

  var state: State = .met
  let task: ApplyTask
  /// The clients of this member that are waiting for the entry's results.
  let clients: PendingProposals.Entry?
  /// What the core reported before it lent the store; nil until then.
  var statusBefore: ReplicaStatus?
  /// The last committed entry that waits, and the leases that those entries may end.
  var lastIndex: LogIndex
  var endedLeases: Set<LeaseID> = []
  var hasWarned: Bool = false

  init(task: ApplyTask, clients: PendingProposals.Entry?) {
    (self.task, self.clients, lastIndex) = (task, clients, task.entry.index)
  }
}

/// An entry to be applied. `@unchecked Sendable`: the core doesn't touch the store until the result has come.
public struct ApplyTask: @unchecked Sendable {
  let store: Store
  let entry: Entry
  let wantsResults: Bool
  /// The disk space that the entry's tombstones need.
  let spillBytes: Int
}

extension ReplicaCore {
  /// Takes a committed entry that is long, or that comes behind a long one.
  ///
  /// - Returns: false for any other, which the caller applies.
  @inline(__always)
  mutating func setsAside(_ entry: Entry) -> Bool {
    if longEntry == nil {
      guard entry.kind == .normal, let work = store.work(of: entry.payload, above: settings.deletionsPerTurn) else {
        return false
      }
      meet(entry, work)
    }
    holdOrFinish(entry)
    return true
  }

  private mutating func meet(_ entry: Entry, _ work: WorkAhead) {
    proposals.willApply(term: entry.term)
    let clients: PendingProposals.Entry? = takeClients(of: entry)
    let task: ApplyTask = ApplyTask(
      store: store, entry: entry, wantsResults: clients != nil, spillBytes: memory?.spillBytes(of: work, store) ?? 0)
    longEntry = LongEntry(task: task, clients: clients)
  }

  private mutating func holdOrFinish(_ entry: Entry) {
    guard let long = longEntry else { return }
    guard case .done(let applied) = long.state else {
      long.lastIndex = entry.index
      if entry.kind == .normal { long.endedLeases.formUnion(CommandBatch.endedLeases(in: entry.payload)) }
      return
    }
    invariant(entry.index == long.task.entry.index, "an entry overtook a long one")
    (store, longEntry) = (long.task.store, nil)
    conclude(applied, for: long.clients)
    didApply(entry)
  }

  /// Called at the end of each turn during a long entry. By then all entries applied before it have been published.
  mutating func attend(to long: LongEntry) {
    if leadership.isEstablished {
      lessor.answerRenewals(through: long.lastIndex, except: long.endedLeases, now: now, into: &effects)
    }
    switch long.state {
    case .met:
      long.statusBefore = currentStatus()
      store = store.unloaded()
    case .waiting(let end) where now >= end: break
    case .waiting, .lent, .done: return
    }
    long.state = .lent
    effects.background.append(.apply(long.task))
  }

  /// - Parameter applied: nil if the disk has no room, and nothing was applied.
  mutating func longEntryEnded(_ applied: AppliedEntry?) {
    guard let long = longEntry else { return }
    if let applied {
      long.state = .done(applied)
      return raft.postpone(from: long.task.entry.index)
    }
    long.state = .waiting(until: now.advanced(by: DiskSpace.writeRetry))
    guard !long.hasWarned else { return }
    long.hasWarned = true
    effects.warnings.append(ReplicaWarning(LongEntry.noRoom, [:]))
    handOverLeadership()
  }
}
