/// Decides which history a worker follows, and which API servers its parts may use.
///
/// A worker only ever goes forward, to a history that replaces its own. It does so when its own servers have no quorum,
/// or when the operator gave `--replace`.
public struct WorkerHistoryPlan: Sendable, Equatable {
  public private(set) var record: HistoryRecord
  /// Empty if every server that the worker knows belongs to another history.
  public private(set) var servers: [String]

  public init(_ record: HistoryRecord, servers: [String]) { (self.record, self.servers) = (record, servers) }

  /// Takes the answers of `servers`, of the record's former servers, and of the virtual IP.
  public mutating func observed(_ answers: [ServerAnswer], virtualIP: String?) {
    let own: [ServerAnswer] = answers.filter { $0.claim.map(record.claim.isSame) == true }
    record.claim.outlasted.merge(own.flatMap { $0.claim?.outlasted ?? [] })
    let isServed: Bool = own.contains(where: \.hasQuorum)
    let successors: [HistoryClaim] = answers.compactMap(\.claim).filter {
      $0.replaces(record.claim) && !record.claim.hasOutlasted($0)
        && ($0.kind == .forced || !isServed && $0.rivals.isEmpty)
    }
    if let successor = successors.max(by: { $0.since < $1.since }) {
      // A server that is silent now may be one of the replaced ones. The new history's endpoints name the others.
      record.formerServers.merge(servers)
      (record.claim, servers) = (successor.shared, [])
    }
    for answer in answers {
      guard let claim = answer.claim else { continue }
      if !claim.isSame(as: record.claim) {
        if servers.contains(answer.url) { record.formerServers.merge([answer.url]) }
        servers.removeAll { $0 == answer.url }
      } else if servers.isEmpty || record.formerServers.contains(answer.url) {
        servers.merge([answer.url])
      }
    }
    // Replaced servers that return may take the virtual IP between two rounds.
    if record.claim.kind != .original, servers.count > 1 { servers.removeAll { $0 == virtualIP } }
    record.formerServers.removeAll(where: servers.contains)
  }
}
