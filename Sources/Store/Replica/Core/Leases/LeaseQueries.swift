import MVCC
import Primitives

/// A client's keep-alive or TTL query, which must be answered by the current leader.
struct LeaseQuery {
  let lease: LeaseID
  let renew: Bool
  let token: UInt64
  let sink: any ReplySink
  /// When the query fails with a timeout.
  let deadline: Instant
}

/// Lease queries that this follower has forwarded to the leader, and queries that are waiting for a leader.
///
/// A lease survives a leader change, so a pending renewal must survive it too: clients treat an error as the end of
/// their session.
struct LeaseQueries {
  private var asked: [UInt64: (query: LeaseQuery, retry: Instant)] = [:]
  /// Ids in order of asking; answered ones are skipped.
  private var order: [UInt64] = []
  private var postponed: [LeaseQuery] = []
  private var nextID: UInt64

  init(firstID: UInt64) { nextID = firstID }

  /// Records a query that is being sent now, and returns its id; nil if too many queries are pending.
  ///
  /// - Parameter retry: when it is asked again.
  mutating func ask(_ query: LeaseQuery, retry: Instant) -> UInt64? {
    guard asked.count < ReplicaLimits.pendingLeaseQueries else { return nil }
    let id = nextID
    nextID += 1
    asked[id] = (query, retry)
    order.append(id)
    return id
  }

  /// Keeps a question until there is a leader; false where too many wait.
  mutating func postpone(_ query: LeaseQuery) -> Bool {
    guard postponed.count < ReplicaLimits.pendingLeaseQueries else { return false }
    postponed.append(query)
    return true
  }

  mutating func answer(_ id: UInt64, _ time: LeaseTime?, into effects: inout Effects) {
    guard let query = asked.removeValue(forKey: id)?.query else { return }
    effects.deliver(Reply(token: query.token, outcome: .leaseTime(time)), to: query.sink)
  }

  /// Sends unanswered questions again. They keep their ids, so that a late answer counts.
  mutating func retry(to leader: NodeID?, now: Instant, next: Instant, into effects: inout Effects) {
    let due: [UInt64] = Array(order.prefix { asked[$0]?.retry ?? now <= now })
    order.removeFirst(due.count)
    for id in due {
      guard let query = asked.removeValue(forKey: id)?.query else { continue }
      guard query.deadline > now else {
        effects.fail(query.token, .timedOut, to: query.sink)
        continue
      }
      asked[id] = (query, next)
      order.append(id)
      if let leader { effects.sends.append((leader, .leaseQuery(id: id, lease: query.lease, renew: query.renew))) }
    }
  }

  mutating func giveUpExpired(now: Instant, into effects: inout Effects) {
    for query in postponed where query.deadline <= now {
      effects.fail(query.token, .timedOut, to: query.sink)
    }
    postponed.removeAll { $0.deadline <= now }
  }

  /// Postpones all forwarded queries after a leader change, since the old leader will not answer them.
  mutating func postponeAll() {
    postponed += order.compactMap { asked[$0]?.query }
    asked = [:]
    order = []
  }

  /// Removes and returns the postponed queries, to be sent now that there is a leader.
  mutating func takePostponed() -> [LeaseQuery] {
    defer { postponed = [] }
    return postponed
  }
}
