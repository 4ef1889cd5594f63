import MVCC
import Primitives
import Replica

/// Reads etcd's leases, and proposes the changes that make the store's leases match them.
actor LeaseCopier {
  private let context: MoveContext
  private let term: Term
  private let origin: ContinuousClock.Instant = .now
  private var ledger: LeaseLedger = LeaseLedger()

  init(context: MoveContext, term: Term) {
    self.context = context
    self.term = term
  }

  /// - Parameter limit: if etcd has more leases, only the new ones are read.
  /// - Returns: the IDs that etcd listed.
  @discardableResult
  func copy(from etcd: EtcdSource, rereadingUpTo limit: Int) async throws -> [Int64] {
    let listed = try await etcd.leaseIDs()
    let new = ledger.keep(listed)
    for (lease, time) in try await etcd.leases(listed.count <= limit ? listed : new) {
      ledger.note(lease, at: origin.duration(to: time))
    }
    if let command = ledger.command(for: context.replica.view.leases()) { try await context.propose(command, in: term) }
    return listed
  }
}
