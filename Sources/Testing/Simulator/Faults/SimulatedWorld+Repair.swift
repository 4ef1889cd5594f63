import Persistence
import Primitives
import Replica
import SimulatedStorage

// A member that can't start from its files repairs itself, by the steps of `SelfRepair`, while all other faults go on.

extension SimulatedWorld {
  func damagedFiles(of position: Int) -> DamagedFiles {
    DamagedFiles(data: "/data", log: "/data/wal", fileSystem: members[position].disk)
  }

  /// Stops a damaged member, which asks a random peer to commit a barrier entry. Its next start repeats the request.
  mutating func askForRepair(_ position: Int) throws {
    members[position].disk.killProcess()
    schedule.add(.restart(member: position), at: delay(500_000_000, 3_000_000_000))
    let peer: Int = Int(random.below(UInt64(members.count)))
    guard let sink = members[peer].running?.sink, members[peer].pausedUntil <= now, !isBlocked(position, peer) else {
      return
    }
    let batch: ProposalBatch = ClusterPosition.barrier(token: nextOperation, sink: sink)
    members[position].barrierToken = nextOperation
    nextOperation += 1
    try bring(peer) { $0.submit(batch) }
  }

  /// A peer's answer to a damaged member. False if it is for somebody else.
  mutating func receiveBarrier(_ reply: Reply, from peer: Int) -> Bool {
    guard let position = members.firstIndex(where: { $0.barrierToken == reply.token }) else { return false }
    guard case .applied = reply.outcome, let status = members[peer].running?.status else { return true }
    trace("\(name(position)) repairs itself through entry \(status.appliedIndex)")
    let (id, disk): (NodeID, SimulatedDisk) = (members[position].id, members[position].disk)
    if !isHealed, swarm.has(.fullDisk), random.oneIn(2) { fillDisk(position, leaving: disk.usedBytes + (64 << 10)) }
    if !isHealed, random.oneIn(3) { disk.failPower(after: Int(random.below(60))) }
    let files: DamagedFiles = damagedFiles(of: position)
    if (try? files.deleteIfDiskIsFull()) != nil, (try? files.putAside()) != nil {
      try? files.keepAside(until: ClusterPosition(ClusterIdentity(cluster: cluster, member: id), status))
    }
    disk.crash()
    audits[position] = nil
    members[position].repairIndex = status.appliedIndex
    // The repaired member may vote again in later terms. The check for one leader per term still applies.
    for term in votes.keys where term > status.term { votes[term]?[id] = nil }
    schedule.add(.restart(member: position), at: delay(1_000_000, 50_000_000))
    // The worst moment for an election.
    if !isHealed, random.oneIn(2), let leader {
      schedule.add(.crash(member: leader, life: members[leader].life), at: delay(1_000_000, 200_000_000))
    }
    if !isHealed, let change = [.removeMember, .replaceMember, .addMember].first(where: swarm.has), random.oneIn(2) {
      schedule.add(.changeMembers(change), at: delay(50_000_000, 100_000_000))
    }
    return true
  }

  /// A member whose log has lost entries votes only for a candidate that has them, which may be the member itself.
  func checkVote(of position: Int, forLogEndingAt candidateEnd: LogIndex, ownEnd: LogIndex) throws {
    let lost: LogIndex = max(members[position].repairIndex, members[position].damagedCommit)
    guard max(candidateEnd, ownEnd) < lost else { return }
    throw Violation(
      "member \(members[position].id) votes for a log that ends at \(candidateEnd), but lost one that reached \(lost)",
      now)
  }

  /// Leaves a follower in the midst of a repair: it has a barrier, but hears nothing from the leader.
  mutating func beginRepair(of position: Int, cuttingOff followers: [Int], from leader: Int) throws {
    guard mayDamage(position), !replacesDamagedMembers else { return }
    blocked[nextPartition] = followers.map { (leader, $0) }
    nextPartition += 1
    rotAllSnapshots(position)
    try wait(for: "\(name(position)) to begin its repair") { $0.members[position].running != nil }
  }

  /// Some operators replace a damaged member instead of letting it repair itself.
  var replacesDamagedMembers: Bool { report.seed % 5 == 0 }

  /// Members whose logs rotted while they ran have replaced the damage by now, and start without help.
  mutating func checkScrubs() throws {
    for position in present where members[position].hasRottenLog {
      try wait(for: "\(name(position)) to scrub its log") { world in
        !world.members[position].hasRottenLog || (try? world.recoverLog(of: position)) != nil
      }
      kill(position)
    }
  }
}
