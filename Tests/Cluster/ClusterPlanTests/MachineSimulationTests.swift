import ClusterPlan
import Primitives
import Testing

/// Machines join, leave, are removed, change their addresses, die and return, at any step of any command.
@Suite struct MachineSimulationTests {
  static let seeds: Range<UInt64> = 0..<1_000

  @Test func noDecisionLosesTheQuorumOrTheLastCopy() {
    var seen: [String: Int] = [:]
    for seed in Self.seeds {
      let cluster = Self.run(seed: seed)
      if let violation = cluster.violation {
        Issue.record("seed \(seed): \(violation)\n\(cluster.trace.suffix(40).joined(separator: "\n"))")
        return
      }
      for line in cluster.trace { seen[String(line.dropFirst(3).prefix { $0.isLetter }), default: 0] += 1 }
    }
    for event in ["joined", "left", "move", "removed", "delete", "restart"] {
      #expect(seen[event, default: 0] >= 500, "the seeds seldom get as far as '\(event)'")
    }
  }

  @Test(arguments: ModelCluster.Bug.allCases) func aPlantedBugIsFound(bug: ModelCluster.Bug) {
    #expect(Self.seeds.contains { Self.run(seed: $0, bug: bug).violation != nil })
  }

  static func run(seed: UInt64, bug: ModelCluster.Bug? = nil) -> ModelCluster {
    var random = RandomSource(seed: seed)
    var cluster = ModelCluster()
    cluster.bug = bug
    let faultRate = 8 + random.below(80)
    // Machines leave only once the cluster has this many voters; otherwise clusters would seldom grow.
    let size = random.below(5)
    var backAt = [Int](repeating: 0, count: 5)
    for round in 0..<1_000 where cluster.violation == nil {
      let (index, other) = (Int(random.below(5)), Int(random.below(5)))
      if random.oneIn(faultRate) {
        cluster.fault(on: index, round: round, &random)
        if cluster.store.hasQuorum, random.oneIn(2) { backAt[index] = round + Int(random.below(400)) }
        continue
      }
      let hadQuorum = cluster.store.hasQuorum
      switch random.below(40) {
      case 0..<6: if cluster.machines[other].isUp { cluster.join(index, via: other) }
      case 6 where cluster.store.voters.count < size, 7 where cluster.store.voters.count < size: continue
      case 6: if cluster.machines[index].hasKeys { cluster.leave(index) }
      case 7: cluster.remove(other, on: index)
      case 8..<10: if seed % 2 == 0 { cluster.store.commit() }
      case 10..<14: if round >= backAt[index] { cluster.start(index) }
      case 14..<20: cluster.supervise(index)
      default: cluster.step(index)
      }
      cluster.check(hadQuorum: hadQuorum)
    }
    if cluster.violation == nil { cluster.checkRecovery() }
    return cluster
  }
}

extension ModelCluster {
  fileprivate mutating func fault(on index: Int, round: Int, _ random: inout RandomSource) {
    if random.oneIn(3), let id = machines[index].data.values.sorted().randomElement(using: &random) {
      store.running.remove(id)
      return say(index, "kill member \(id)")
    }
    crash(index)
    if random.oneIn(8) { machines[index].address = "10.1.\(round / 256).\(round % 256)" }
    say(index, "power cut; the address is \(machines[index].address)")
  }

  fileprivate mutating func check(hadQuorum: Bool) {
    let voters = store.voters
    if hadQuorum, !store.hasQuorum { violation = "a decision lost the quorum" }
    if voters.contains(where: { store.copies[$0] == nil }) { violation = "a voter's data was deleted" }
    if !voters.contains(where: { store.copies[$0] == store.log.count }) { violation = "the last copy is gone" }
    let votes = machines.map { $0.data.values.count(where: voters.contains) }.filter { $0 > 0 }
    if votes.count > 1, votes.count < voters.count { violation = "one of several machines has several votes" }
  }

  /// After all machines have restarted, every voter runs at the address by which the others know it.
  fileprivate mutating func checkRecovery() {
    // A machine that moved before it noticed a join learns its member's old URL at the first start.
    for _ in 0..<2 {
      for index in machines.indices { crash(index) }
      for index in machines.indices { start(index) }
      store.commit()
      for index in machines.indices { supervise(index) }
    }
    for member in store.members where !member.isLearner {
      let machine = machines.first { $0.data.values.contains(member.id) }
      if !store.running.contains(member.id) || !member.isOnLoopback && machine?.peerURL != member.peerURL {
        violation = "\(member) did not come back"
      }
    }
  }
}
