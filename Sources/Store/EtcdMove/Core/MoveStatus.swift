import MVCC

/// What a member reports to `martlet util move`.
public struct MoveStatus: Sendable, Equatable, Codable, CustomStringConvertible {
  /// Nil until the member has caught up with a cluster that has begun to follow.
  public var phase: MoveState.Phase?
  public var attempt: UInt32 = 0
  public var revision: Int64 = 0
  /// etcd's revision, from the last successful poll. etcd is polled every second.
  public var etcdRevision: Int64?
  /// The names of the members that have not acknowledged the phase.
  public var waitingFor: [String] = []
  /// Why the last cut-over was aborted, or the move has failed.
  public var reason: String = ""
  /// A message for each task that keeps failing on this member.
  public var problems: [String] = []
  public var hasClientURLs: Bool = false
  /// The flags that the member was started with. Nil if the member runs release 1c59386f.
  public var flags: [String: String]?
  /// The ID of the etcd cluster that the member follows. Nil if the member runs release 1c59386f.
  public var etcdClusterID: UInt64?

  public init() {}

  /// Whether etcd is fenced for good.
  public var isCommitted: Bool { phase == .committed || phase == .done }
  public var isServing: Bool { phase == .done && hasClientURLs }

  public var description: String { ([summary] + problems).joined(separator: "; ") }

  private var summary: String {
    switch phase {
    case nil: return "waiting for the other members and for etcd"
    case .following:
      let lag = etcdRevision.map { "\(max($0 - revision, 0)) revisions behind" } ?? "which has not answered yet"
      return "at revision \(revision), following etcd, \(lag)"
        + (reason.isEmpty ? "" : "; the last cut-over was aborted: \(reason)")
    case .confirming: return "cutting over at revision \(revision)"
    case .committed:
      return "etcd is fenced at revision \(revision); waiting until etcd is stopped on the machines of "
        + waitingFor.joined(separator: ", ")
    case .done: return hasClientURLs ? "serving clients" : "the other members serve clients; stop etcd on this machine"
    case .failed:
      return "the move has failed: \(reason); stop all members, delete their data directories and start over"
    }
  }
}
