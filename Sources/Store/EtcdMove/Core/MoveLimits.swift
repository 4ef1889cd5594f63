import Primitives

/// Every bound of a move, with its reason.
enum MoveLimits {
  /// Bytes of a snapshot's records in one log entry: most entries then need no parts.
  static let copiedBytes: Int = 512 << 10
  /// Bytes of watched revisions that may wait for the log.
  static let watchedBytes: Int = 4 << 20
  /// Keys and bytes that one call compares: a small request for etcd.
  static let comparedKeys: Int64 = 1_000
  static let comparedBytes: Int = 1 << 20
  /// Questions about leases that are on their way at once.
  static let leaseQueries: Int = 32
  /// Up to this many leases, all are read again behind the fence. Of more, only the new ones are.
  static let leasesReadBehindFence: Int = 256
  /// Leases of up to this many seconds get their whole time again, as they do when etcd elects a leader.
  static let shortLeaseSeconds: Int64 = 10

  /// How long etcd may stay fenced before the attempt is aborted.
  static let fenceTimeout: Duration = .seconds(5)
  /// How long the members have to confirm.
  static let confirmTimeout: Duration = .seconds(10)
  /// etcd is fenced only when the store is at most this far behind.
  static let lagBeforeFence: Duration = .milliseconds(250)
  /// How long a cut-over waits for that.
  static let catchUpTimeout: Duration = .seconds(60)
  /// How long a majority waits for the other members while etcd's peer ports may be open. An etcd that was asked to
  /// stop has closed its client port, and still votes for up to 7 s.
  static let majorityDelay: Duration = .seconds(10)
  /// Election timeouts that it waits once most peer ports are closed. A leader without a quorum renews leases for two.
  static let stepDownElections: Int = 3
  /// For a call that goes to all of etcd's members at once, of which some may hang.
  static let probeTimeout: Duration = .seconds(2)
  /// How long a stream from etcd may be silent while there is something to send.
  static let silence: Duration = .seconds(15)
  /// How often etcd's compactions and leases are copied.
  static let housekeepingInterval: Duration = .seconds(5)
  /// The least time from a copy that failed to the next snapshot, which costs etcd a read of all its data.
  static let snapshotRetry: Duration = .seconds(10)
  /// Commands that may be connected to a member's socket.
  static let connections: Int = 16
}

/// Why a step of a move failed, for the operator.
public struct MoveFailure: MessageError, CustomStringConvertible {
  public var description: String
  public var cause: (any Error)?
  public init(_ description: String) { self.description = description }
}
