import MVCC
import Primitives

/// What the leader knows of etcd's leases, and how much time each gets after the move.
///
/// A fenced etcd still renews leases, and a renewal just before etcd stops can't be observed. So a lease that is likely
/// to be renewed then (a short one, or one that was seen to be renewed) gets its full TTL. Other leases keep their
/// remaining time.
struct LeaseLedger {
  private struct Sample {
    var grantedSeconds: Int64
    var remainingSeconds: Int64
    var time: Duration
    var isRenewed: Bool
  }

  private var samples: [Int64: Sample] = [:]

  /// Forgets the leases that etcd no longer lists.
  ///
  /// - Returns: the listed leases that were never read.
  mutating func keep(_ listed: [Int64]) -> [Int64] {
    let current = Set(listed)
    samples = samples.filter { current.contains($0.key) }
    return listed.filter { samples[$0] == nil }
  }

  /// Notes etcd's answer about a lease; `grantedSeconds` is zero for one that is gone.
  mutating func note(_ lease: MoveCommand.Lease, at time: Duration) {
    guard lease.grantedSeconds > 0 else {
      samples[lease.id] = nil
      return
    }
    let isRenewed = samples[lease.id].map { earlier in
      // etcd rounds down to whole seconds.
      let gained = .seconds(lease.remainingSeconds - earlier.remainingSeconds) + (time - earlier.time)
      return earlier.isRenewed || gained > .seconds(2)
    }
    samples[lease.id] = Sample(
      grantedSeconds: lease.grantedSeconds, remainingSeconds: lease.remainingSeconds, time: time,
      isRenewed: isRenewed ?? false)
  }

  /// The command that makes the store's leases match etcd's; nil if they already match.
  func command(for stored: [LeaseStatus]) -> MoveCommand? {
    var wanted = samples.mapValues { sample in
      let isWhole = sample.isRenewed || sample.grantedSeconds <= MoveLimits.shortLeaseSeconds
      let left = isWhole ? sample.grantedSeconds : min(max(sample.remainingSeconds + 1, 0), sample.grantedSeconds)
      return (granted: sample.grantedSeconds, remaining: left)
    }
    var dropped: [Int64] = []
    for lease in stored {
      guard let times = wanted[lease.id.rawValue] else {
        dropped.append(lease.id.rawValue)
        continue
      }
      if times == (lease.granted, lease.remaining) { wanted[lease.id.rawValue] = nil }
    }
    if wanted.isEmpty && dropped.isEmpty { return nil }
    let leases = wanted.map { MoveCommand.Lease(id: $0, grantedSeconds: $1.granted, remainingSeconds: $1.remaining) }
    return .leases(leases.sorted { $0.id < $1.id }, dropped: dropped)
  }
}
