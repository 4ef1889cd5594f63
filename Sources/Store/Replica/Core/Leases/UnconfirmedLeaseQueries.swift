import MVCC
import Primitives
import Raft

/// Lease queries that this leader may answer once a quorum has confirmed that it still leads.
///
/// A deposed leader that hasn't noticed yet doesn't know the leases that its successor granted. It could report a live
/// lease as gone, or promise time that the successor won't honor. So all waiting queries share one ReadIndex round, and
/// are answered after it.
struct UnconfirmedLeaseQueries {
  enum Asker {
    case client(LeaseQuery)
    case member(NodeID, id: UInt64)
  }

  struct Query {
    let lease: LeaseID
    let renew: Bool
    let asker: Asker
  }

  private var waiting: [Query] = []
  /// Renewals that must be written to the log before they are answered.
  private var unlogged: [Query] = []
  private var round: (context: UInt64, queries: [Query])?
  private var confirmed: [(index: LogIndex, queries: [Query])] = []
  /// The next ReadIndex context. The range is disjoint from that of client reads, which count from one.
  private var nextContext: UInt64 = 1 << 63
  private var count = 0

  /// Takes a question; false where too many wait.
  mutating func append(_ query: Query, isForLog: Bool) -> Bool {
    guard count < ReplicaLimits.pendingLeaseQueries else { return false }
    if isForLog { unlogged.append(query) } else { waiting.append(query) }
    count += 1
    return true
  }

  /// Removes and returns the renewals that must be written to the log.
  mutating func takeUnlogged() -> [Query] {
    let taken = unlogged
    unlogged = []
    count -= taken.count
    return taken
  }

  /// Requeues queries, to be answered once `entry` has been applied. Committing this leader's own entry confirms its
  /// leadership just as a ReadIndex round does.
  mutating func wait(_ queries: [Query], for entry: LogIndex) {
    confirmed.append((entry, queries))
    count += queries.count
  }

  /// Starts a ReadIndex round for all waiting queries, unless one is running. Returns the round's context.
  mutating func startRound() -> UInt64? {
    guard round == nil, !waiting.isEmpty else { return nil }
    let context = nextContext
    nextContext += 1
    round = (context, waiting)
    waiting = []
    return context
  }

  mutating func roundConfirmed(context: UInt64, index: LogIndex) {
    guard let running = round, running.context == context else { return }
    confirmed.append((index, running.queries))
    round = nil
  }

  /// Removes and returns one group of confirmed queries whose index is at most `applied`.
  mutating func take(through applied: LogIndex) -> [Query] {
    // Search all groups, so that a group that waits for a later entry doesn't block the others.
    guard let place = confirmed.firstIndex(where: { $0.index <= applied }) else { return [] }
    let queries = confirmed.remove(at: place).queries
    count -= queries.count
    return queries
  }

  /// Removes and returns the confirmed queries that satisfy `isTaken` and whose index is at most `index`. O(n) in the
  /// queries up to that index.
  mutating func take(through index: LogIndex, where isTaken: (Query) -> Bool) -> [Query] {
    var taken: [Query] = []
    for position in confirmed.indices where confirmed[position].index <= index {
      taken += confirmed[position].queries.filter(isTaken)
      confirmed[position].queries.removeAll(where: isTaken)
    }
    confirmed.removeAll { $0.queries.isEmpty }
    count -= taken.count
    return taken
  }

  /// Removes and returns the client queries whose deadline has passed, in any state. O(n) in all pending queries.
  mutating func takeExpired(at now: Instant) -> [LeaseQuery] {
    var expired: [LeaseQuery] = []
    func isExpired(_ query: Query) -> Bool {
      guard case .client(let own) = query.asker, own.deadline <= now else { return false }
      expired.append(own)
      return true
    }
    waiting.removeAll(where: isExpired)
    unlogged.removeAll(where: isExpired)
    round?.queries.removeAll(where: isExpired)
    for position in confirmed.indices { confirmed[position].queries.removeAll(where: isExpired) }
    confirmed.removeAll { $0.queries.isEmpty }
    count -= expired.count
    return expired
  }

  /// The questions of the round with this context, which failed.
  mutating func takeFailed(context: UInt64) -> [Query] {
    guard let running = round, running.context == context else { return [] }
    round = nil
    count -= running.queries.count
    return running.queries
  }

  /// Removes and returns all pending queries, in any state.
  mutating func takeAll() -> [Query] {
    let all = confirmed.flatMap(\.queries) + (round?.queries ?? []) + waiting + unlogged
    confirmed = []
    round = nil
    waiting = []
    unlogged = []
    count = 0
    return all
  }
}
