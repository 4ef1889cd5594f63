import MVCC
import Primitives
import Raft

/// Questions about leases that this leader may answer once a quorum has said that it still leads.
///
/// A leader that was deposed and doesn't know it yet has missed what its successor granted: it would tell
/// a client that its lease is gone, or promise it time that the successor doesn't give. So the answer waits
/// for a round of ReadIndex, which all questions that wait share.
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
  /// Renewals that the log must hear of first.
  private var unlogged: [Query] = []
  private var round: (context: UInt64, queries: [Query])?
  private var confirmed: [(index: LogIndex, queries: [Query])] = []
  /// Apart from the contexts of clients' reads, which count from one.
  private var nextContext: UInt64 = 1 << 63
  private var count = 0

  /// Takes a question; false where too many wait.
  mutating func append(_ query: Query, isForLog: Bool) -> Bool {
    guard count < ReplicaLimits.pendingLeaseQueries else { return false }
    if isForLog { unlogged.append(query) } else { waiting.append(query) }
    count += 1
    return true
  }

  /// Takes out what the log must hear of.
  mutating func takeUnlogged() -> [Query] {
    let taken = unlogged
    unlogged = []
    count -= taken.count
    return taken
  }

  /// Puts questions back that may be answered when `entry` has been applied. That this leader's own entry is committed
  /// says as much as a round.
  mutating func wait(_ queries: [Query], for entry: LogIndex) {
    confirmed.append((entry, queries))
    count += queries.count
  }

  /// Starts a round for all that wait, if none runs; returns its context.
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

  /// The questions that may be answered from a state in which `applied` is.
  mutating func take(through applied: LogIndex) -> [Query] {
    // Those that wait for an entry hold up no others.
    guard let place = confirmed.firstIndex(where: { $0.index <= applied }) else { return [] }
    let queries = confirmed.remove(at: place).queries
    count -= queries.count
    return queries
  }

  /// Some of the questions that wait for entries through `index`. O(n) in those.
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

  /// Takes out what clients have waited for too long, in whatever state. O(n) in all that wait.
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

  /// All that wait, in whatever state.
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
