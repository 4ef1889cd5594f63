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
  private var asked: [UInt64: (query: LeaseQuery, giveUp: Instant)] = [:]
  /// Ids in order of asking; answered ones are skipped.
  private var order: [UInt64] = []
  private var postponed: [LeaseQuery] = []
  private var nextID: UInt64

  init(firstID: UInt64) { nextID = firstID }

  /// Notes a question that is sent now; nil where too many wait.
  ///
  /// - Parameter giveUp: when it is asked again.
  mutating func ask(_ query: LeaseQuery, giveUp: Instant) -> UInt64? {
    guard asked.count < ReplicaLimits.pendingLeaseQueries else { return nil }
    let id = nextID
    nextID += 1
    asked[id] = (query, giveUp)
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

  mutating func giveUpExpired(now: Instant, into effects: inout Effects) {
    var passed = 0
    while passed < order.count {
      if let (query, giveUp) = asked[order[passed]] {
        guard giveUp <= now else { break }
        postponed.append(query)
        asked[order[passed]] = nil
      }
      passed += 1
    }
    order.removeFirst(passed)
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
