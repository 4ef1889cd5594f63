import MVCC
import Primitives
import Raft

// The quota. A member whose state has reached its quota immediately refuses writes from its own clients. It also raises
// an alarm through the log, so that all members enforce the alarm from the same entry on.

extension ReplicaCore {
  /// Whether this member's state has reached the quota, or its share of the memory budget.
  @inline(__always) var isOverQuota: Bool {
    if memory?.isFull(store) == true { return true }
    guard let quota = settings.quotaBytes else { return false }
    return UInt64(clamping: store.bytesInUse) >= quota
  }

  /// What this member refuses to its clients now.
  var restrictions: Restrictions {
    var restrictions: Restrictions = []
    if cluster.has(.noSpace) || isOverQuota || diskSpace.isFull { restrictions.insert(.noSpace) }
    if cluster.has(.corrupt) { restrictions.insert(.corrupt) }
    if cluster.member(identity.member)?.isLearner == true { restrictions.insert(.learner) }
    if !catchUp.isDone { restrictions.insert(.catchingUp) }
    if comparison.differsFrom != nil { restrictions.insert(.disputed) }
    if snapshots.isLoading { restrictions.insert(.loadingSnapshot) }
    if let memory, store.mostTombstoneBytes > memory.tombstoneRoom(store) { restrictions.insert(.largeDeletions) }
    return restrictions
  }

  /// Raises this member's NOSPACE alarm, or clears it if the member raised it itself. It must be cheap, since it runs
  /// after every batch.
  mutating func checkQuota() {
    guard quotaAlarm.isDue(at: now), leader != nil else { return }
    let isOverQuota = isOverQuota
    guard isOverQuota || !cluster.alarms.isEmpty else { return quotaAlarm.noteNoAlarm() }
    let alarm = Alarm(.noSpace, member: identity.member)
    let action = quotaAlarm.check(
      bytes: UInt64(clamping: store.bytesInUse), isOverQuota: isOverQuota,
      isCompacting: isOverQuota && (!store.isCompactionFinished || isEvictingForRoom),
      isAutomatic: cluster.raised(alarm)?.isAutomatic,
      isMemoryTight: memory?.isTight(store) == true, now: now)
    if action == .raise, quotaAlarm.isHistoric(applied: raft.applied, committed: max(raft.commit, raft.leaderCommit)) {
      return
    }
    if let action { setOwnAlarm(alarm, isActive: action == .raise) }
  }

  /// Clears the NOSPACE alarms of members that are down or stuck. They can't clear their own, and an alarm stops all
  /// writes. The leader does this only once it has room itself.
  mutating func clearAlarmsOfAbsentMembers() {
    guard leadership.isEstablished, cluster.has(.noSpace) else {
      absenceCheck = nil
      return
    }
    if let check = absenceCheck, now < check.at { return }
    defer { absenceCheck = (now.advanced(by: settings.requestTimeout), raft.commit) }
    guard let commit = absenceCheck?.commit, memory?.isTight(store) != true,
      store.bytesInUse < (settings.quotaBytes ?? .max) / 10 * 9
    else { return }
    for peer in raft.peerStatus where peer.match < commit || !activity.isConnected(peer.id, at: now) {
      let alarm: Alarm = Alarm(.noSpace, member: peer.id)
      if cluster.raised(alarm)?.isAutomatic == true { setOwnAlarm(alarm, isActive: false) }
    }
    // A member's alarm may reach the log after its removal.
    for raised in cluster.alarms where raised.isAutomatic && raised.alarm.kind == .noSpace {
      if cluster.member(raised.alarm.member) == nil { setOwnAlarm(raised.alarm, isActive: false) }
    }
  }

  /// Called while writes are refused for lack of space. Compaction, or readers that released old views, may have freed
  /// space meanwhile.
  mutating func noteSpace() {
    // The published view may hold the last reference to compacted data. Publishing a new view lets that data be freed.
    hasApplied = true
  }

  mutating func setOwnAlarm(_ alarm: Alarm, isActive: Bool) {
    quotaAlarm.pause(at: now)
    let command = ClusterCommand.setAlarm(alarm, isActive: isActive, isAutomatic: true)
    if alarm.kind == .noSpace {
      effects.warnings.append(
        isActive ? noSpaceWarning : "the database size is well below the quota again: writes are accepted")
    }
    if role == .leader {
      changes.queued.append(
        .init(
          command: command, origin: .nobody, deadline: now.advanced(by: settings.requestTimeout)))
      proposeChanges()
    } else if let leader {
      effects.sends.append((leader, .clusterRequest(id: 0, command: command.encode())))
    }
  }
}

extension ClusterState {
  /// What the state machine refuses while alarms are raised.
  var refusals: Refusals {
    var refusals: Refusals = []
    if has(.noSpace) { refusals.insert(.growth) }
    if has(.corrupt) { refusals.insert(.everything) }
    return refusals
  }
}
