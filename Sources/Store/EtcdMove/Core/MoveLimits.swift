import Primitives

/// Every bound of a move, with its reason.
enum MoveLimits {
  /// Bytes of snapshot records per log entry: small enough that most commands need not be split into parts.
  static let copiedBytes: Int = 512 << 10
  /// Bytes of watched revisions that may wait for the log.
  static let watchedBytes: Int = 4 << 20
  /// Keys and bytes that one call compares: a small request for etcd.
  static let comparedKeys: Int64 = 1_000
  static let comparedBytes: Int = 1 << 20
  /// Maximum concurrent LeaseTimeToLive requests.
  static let leaseQueries: Int = 32
  /// If etcd has at most this many leases, all of them are read again while it is fenced. Otherwise only new leases are
  /// read.
  static let leasesReadBehindFence: Int = 256
  /// Leases with a TTL of up to this many seconds get their full TTL again, as they do when etcd elects a leader.
  static let shortLeaseSeconds: Int64 = 10

  /// How long etcd may stay fenced before the attempt is aborted.
  static let fenceTimeout: Duration = .seconds(5)
  /// How long the members have to confirm.
  static let confirmTimeout: Duration = .seconds(10)
  /// etcd is fenced only when the store is at most this far behind.
  static let lagBeforeFence: Duration = .milliseconds(250)
  /// How long a cut-over waits for the store's lag to fall to `lagBeforeFence`.
  static let catchUpTimeout: Duration = .seconds(60)
  /// How long a majority waits for the other members while etcd's peer ports may be open. An etcd that was asked to
  /// stop has closed its client port, and still votes for up to 7 s.
  static let majorityDelay: Duration = .seconds(10)
  /// How many election timeouts the majority waits once most of etcd's peer ports are closed. An etcd leader without a
  /// quorum keeps renewing leases for two election timeouts.
  static let stepDownElections: Int = 3
  /// The timeout for a call to all of etcd's members at once, some of which may hang.
  static let probeTimeout: Duration = .seconds(2)
  /// How long a stream from etcd may be silent while there is something to send.
  static let silence: Duration = .seconds(15)
  /// How often etcd's compactions and leases are copied.
  static let housekeepingInterval: Duration = .seconds(5)
  /// The minimum time between a failed copy and the next snapshot request. A snapshot makes etcd read all of its data.
  static let snapshotRetry: Duration = .seconds(10)
  /// Maximum connections from CLI commands to a member's socket.
  static let connections: Int = 16
}

/// Why a step of a move failed, for the operator.
public struct MoveFailure: MessageError, CustomStringConvertible {
  public var description: String
  public var cause: (any Error)?
  public init(_ description: String) { self.description = description }
}
