import Primitives
import Replica

/// The streams whose clients asked that they end when the member has no leader (etcd's `WithRequireLeader`).
struct RequireLeaderStreams {
  private var calls: [StreamKey: Call] = [:]

  mutating func insert(_ call: Call) { calls[call.key] = call }

  mutating func remove(_ call: Call) { calls[call.key] = nil }

  /// Removes and returns all streams once there has been no leader for three election time-outs, as in etcd.
  mutating func takeExpired(_ status: ReplicaStatus, electionTimeout: Duration, now: Instant) -> [Call] {
    guard !calls.isEmpty, status.lacksLeader(for: electionTimeout * 3, now: now) else { return [] }
    defer { calls = [:] }
    return Array(calls.values)
  }
}

extension ReplicaStatus {
  /// Whether the member has been without a leader for this long, or has never had one.
  func lacksLeader(for time: Duration, now: @autoclosure () -> Instant) -> Bool {
    guard leader == nil else { return false }
    return leaderLostAt.map { now() >= $0.advanced(by: time) } ?? true
  }
}
