/// The streams whose clients asked that they end when the member has no leader (etcd's `WithRequireLeader`).
struct RequireLeaderStreams {
  private var calls: [StreamKey: Call] = [:]
  /// How many checks in a row found streams and no leader.
  private var checksWithoutLeader = 0

  mutating func insert(_ call: Call) { calls[call.key] = call }

  mutating func remove(_ call: Call) { calls[call.key] = nil }

  /// Removes and returns all streams once there has been no leader for a while. Call it once per housekeeping interval.
  mutating func takeExpired(hasLeader: Bool) -> [Call] {
    checksWithoutLeader = calls.isEmpty || hasLeader ? 0 : checksWithoutLeader + 1
    guard checksWithoutLeader >= EtcdServerLimits.turnsWithoutLeader else { return [] }
    defer { calls = [:] }
    return Array(calls.values)
  }
}
