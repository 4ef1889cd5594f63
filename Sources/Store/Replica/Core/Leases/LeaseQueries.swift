import MVCC
import Primitives

/// A client's question about a lease, on its way to the leader, whoever that is by then.
struct LeaseQuery {
  let lease: LeaseID
  let renew: Bool
  let token: UInt64
  let sink: any ReplySink
  /// When the client is told that nobody answered.
  let deadline: Instant
}

/// Questions about leases that this follower has sent to the leader, and those that nobody can be asked now.
///
/// A lease outlives its leader, and so must the wait of whoever renews it: clients take a refusal for the end of their
/// session.
struct LeaseQueries {
  private var asked: [UInt64: (query: LeaseQuery, retry: Instant)] = [:]
  /// Ids in order of asking; answered ones are skipped.
  private var order: [UInt64] = []
  private var postponed: [LeaseQuery] = []
  private var nextID: UInt64

  init(firstID: UInt64) { nextID = firstID }

  /// Notes a question that is sent now; nil where too many wait.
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

  /// The leader changed: whom we asked will not answer.
  mutating func postponeAll() {
    postponed += order.compactMap { asked[$0]?.query }
    asked = [:]
    order = []
  }

  /// Those that may be asked now that there is somebody.
  mutating func takePostponed() -> [LeaseQuery] {
    defer { postponed = [] }
    return postponed
  }
}
