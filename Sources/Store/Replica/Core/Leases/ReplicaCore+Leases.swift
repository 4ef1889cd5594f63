import MVCC
import Primitives

extension ReplicaCore {
  /// Renews a lease, or (`renew` false) asks for its time. Answered by `.leaseTime`.
  public mutating func queryLease(_ lease: LeaseID, renew: Bool, token: UInt64, sink: any ReplySink) {
    // etcd's request time-out.
    let deadline = now.advanced(by: .seconds(5) + settings.electionTimeout * 2)
    let query = LeaseQuery(lease: lease, renew: renew, token: token, sink: sink, deadline: deadline)
    lessor.ask(query, leadership, now: now, into: &effects)
  }

  /// Asks when the leases end. Answered by `.leaseDeadlines`, from what this member knows.
  public mutating func listLeases(token: UInt64, sink: any ReplySink) {
    lessor.list(token: token, sink: sink, into: &effects)
  }
}
