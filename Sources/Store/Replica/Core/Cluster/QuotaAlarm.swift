import Primitives

/// Decides when this member raises its NOSPACE alarm, and when it clears it.
///
/// The member raises the alarm when its state reaches the quota. It clears the alarm by itself when compaction and deletes
/// have freed a tenth of the quota. It never clears an alarm that an operator raised.
///
/// The share of the memory budget that the state may take works as a second quota.
struct QuotaAlarm {
  enum Action { case raise, clear }

  private let quota: UInt64?
  private var nextCheck = Instant.origin
  /// No alarm is raised before this time, because a compaction is about to free space.
  private var spaceExpectedUntil = Instant.origin
  /// The size of the state when the alarm was raised, at most the quota. For an alarm of an earlier run it is the quota.
  private var bytesAtAlarm: UInt64?
  /// What the cluster had committed when this member first wanted to raise the alarm; nil below the quota.
  private var commitAtExcess: LogIndex?

  init(quota: UInt64?) {
    self.quota = quota
    bytesAtAlarm = quota
  }

  func isDue(at now: Instant) -> Bool { now >= nextCheck }

  /// Delays the next check after proposing to raise or clear an alarm. That check repeats the proposal if it was lost.
  mutating func pause(at now: Instant) { nextCheck = now.advanced(by: ReplicaLimits.alarmCheckInterval) }

  /// A shortcut for `check` when the state is below the quota and no alarm is raised.
  mutating func noteNoAlarm() { (bytesAtAlarm, commitAtExcess) = (nil, nil) }

  /// Whether the state that calls for the alarm may be one that the cluster has long left. A member that catches up
  /// passes through every earlier peak. The first commit index counts, so a member that always lags raises it too.
  mutating func isHistoric(applied: LogIndex, committed: LogIndex) -> Bool {
    let target: LogIndex = commitAtExcess ?? committed
    commitAtExcess = target
    return applied < target
  }

  /// - Parameters:
  ///   - isOverQuota: also true if the state has reached its share of the memory budget.
  ///   - isAutomatic: whether this member's alarm was raised by itself; nil if it isn't raised.
  ///   - isMemoryTight: whether the state is within a tenth of that share.
  mutating func check(
    bytes: UInt64, isOverQuota: Bool, isCompacting: Bool, isAutomatic: Bool?, isMemoryTight: Bool = false, now: Instant
  ) -> Action? {
    if isOverQuota {
      bytesAtAlarm = quota
      // A member that has applied many entries at once, as after a restart, still holds compacted data that is not yet
      // freed. An alarm would stop writes in the whole cluster, so the member only refuses its own clients' writes.
      if isCompacting { spaceExpectedUntil = now.advanced(by: ReplicaLimits.alarmCheckInterval) }
      return isAutomatic == nil && now >= spaceExpectedUntil ? .raise : nil
    }
    commitAtExcess = nil
    guard isAutomatic == true else {
      bytesAtAlarm = nil
      return nil
    }
    if isMemoryTight { return nil }
    // There is no quota, so the alarm was raised for memory, or by an earlier run that had a quota.
    guard let quota else { return .clear }
    // A write that would have crossed the quota raises the alarm too, at any size of the state.
    let reached = bytesAtAlarm ?? bytes
    bytesAtAlarm = reached
    return bytes <= max(reached - min(reached, quota / 10), quota / 2) ? .clear : nil
  }
}
