import Persistence
import Primitives
import Raft

// What the guarantees rest on. A member that finds one of these broken stops before the result leaves it.
//
// Each check compares two of the member's own parts, such as Raft and the log, so no client or peer can make one fail.
// All are O(1) and stay on in release, except `validate`.

extension ReplicaCore {
  /// The last entry that survives a power cut, by the account of the files.
  @inline(__always) private var durableIndex: LogIndex {
    // The getter is mutating because a non-mutating one would copy this large struct.
    mutating get { max(wal.durableIndex, snapshots.newest.metadata.index) }
  }

  /// What is acknowledged is durable: a peer counts on an accepted entry and on a granted vote.
  @inline(__always)
  mutating func checkBeforeSending(_ message: Message) {
    switch message.body {
    case .appendAccepted(let index): invariant(index <= durableIndex, "an entry is acknowledged before it is durable")
    case .voteResponse(let response) where response.isGranted:
      let logged: HardState = wal.hardState
      invariant(
        logged.term > response.candidacy || (logged.term == response.candidacy && logged.vote == message.to),
        "a vote is granted that is not in the log")
    default: break
    }
  }

  /// A leader counts itself into a quorum by Raft's `persistedIndex`.
  @inline(__always)
  mutating func checkAfterLogWrite() {
    invariant(raft.persistedIndex <= durableIndex, "Raft takes an entry for durable that the log has not synced")
  }

  /// Every member applies the same entries in the same order, and so only committed ones, each once.
  @inline(__always)
  mutating func checkApplied(_ entry: Entry) {
    invariant(entry.index <= raft.commit, "an entry is applied that is not committed")
    invariant(entry.index == raft.applied.next, "an entry is applied twice, or one is skipped")
  }

  /// Reads, replies and snapshots are stamped with the applied index, so the view must hold all entries through it.
  @inline(__always)
  mutating func checkViewIsCurrent() {
    invariant(viewIndex == raft.applied, "the view is older than the index that it stands for")
    invariant(raft.applied <= raft.commit, "applied has passed committed")
  }

  /// Stops the program if the parts' counts and orders disagree. O(log in memory + waiting requests), so only tests and
  /// the simulator call it, after a pump.
  public func validate() {
    guard failure == nil else { return }
    raft.validate()
    reads.validate()
    proposals.validate()
    invariant((writing != nil) == wal.isWriting, "the core and the log disagree about a write under way")
    invariant(writing != nil || unwritten.isEmpty, "entries wait for a log that is idle")
  }
}
