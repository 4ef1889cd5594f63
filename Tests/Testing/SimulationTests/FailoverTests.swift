import Primitives
import Replica
import Testing

@testable import Simulator

/// Followers notice a leader's death one after the other, as their connections break or by its silence.
@Suite struct FailoverTests {
  @Test("A leader that is killed has a successor long before an election time-out", arguments: [3, 5])
  func successor(members: Int) throws {
    for seed in 1...30 as ClosedRange<UInt64> {
      var world = try start(seed: seed, members: members)
      try killLeader(in: &world)
      // Well within the shortest time-out, of a second. Among five, votes may be split once.
      try world.advance(until: world.now.advanced(by: .milliseconds(members == 3 ? 60 : 400)))
      #expect(world.leader != nil, "seed \(seed)")
    }
  }

  @Test("Voters that refuse before they notice the death of the leader delay no election")
  func earlyRefusals() throws {
    for seed in [354, 546, 662, 798, 1_150, 1_263] as [UInt64] {
      var world = try start(seed: seed, members: 5, clients: 0)
      try killLeader(in: &world)
      try world.advance(until: world.now.advanced(by: .milliseconds(400)))
      #expect(world.leader != nil, "seed \(seed)")
    }
  }

  @Test(
    "A silent leader has a successor soon after the election timeout, and not before", arguments: [3, 5], [false, true])
  func silence(members: Int, isPaused: Bool) throws {
    for seed in 1...30 as ClosedRange<UInt64> {
      var world = try start(seed: seed, members: members)
      let silent = try #require(world.leader)
      if isPaused {
        world.members[silent].pausedUntil = world.now.advanced(by: .seconds(10))
      } else {
        world.blocked[world.nextPartition] = world.members.indices.map { (silent, $0) }
      }
      try world.advance(until: world.now.advanced(by: .milliseconds(950)))
      #expect(world.leader == silent, "seed \(seed)")
      // Among five, votes may be split once.
      try world.advance(until: world.now.advanced(by: .milliseconds(members == 3 ? 200 : 450)))
      #expect(world.leader != nil && world.leader != silent, "seed \(seed)")
    }
  }

  @Test("A leader stays although a fifth of all messages is lost", arguments: [0, 40])
  func loss(clients: Int) throws {
    for seed in 1...(clients == 0 ? 10 : 2) as ClosedRange<UInt64> {
      // Without clients, only heartbeats keep the followers loyal.
      var world = try start(seed: seed, members: 3, clients: clients, lossOneIn: 5)
      try world.advance(until: world.now.advanced(by: .seconds(20)))
      let term = world.members[0].running?.core.lastEntry.term
      try world.advance(until: world.now.advanced(by: .seconds(120)))
      #expect(world.leader != nil && world.members[0].running?.core.lastEntry.term == term, "seed \(seed)")
    }
  }

  private func killLeader(in world: inout SimulatedWorld) throws {
    let leader = try #require(world.leader)
    world.kill(leader)
    for other in world.members.indices where other != leader { world.noticeEnd(of: leader, at: other) }
  }

  /// - Parameter clients: many, so that the followers' logs mostly differ when the leader fails.
  private func start(seed: UInt64, members: Int, clients: Int = 40, lossOneIn: UInt64? = nil) throws -> SimulatedWorld {
    var options = SimulationOptions()
    (options.memberCount, options.clientCount, options.watcherCount) = (members, clients, 0)
    options.adjustSwarm = {
      $0 = Swarm()
      $0.lossOneIn = lossOneIn
    }
    var world = SimulatedWorld(seed: seed, options: options)
    for position in world.members.indices {
      try world.start(position)
      // The members' ticks are not aligned.
      try world.advance(until: world.now.advanced(by: .milliseconds(seed * 37 % 100)))
    }
    for client in world.clients.indices { world.schedule.add(.client(client), at: world.now) }
    try world.advance(until: world.now.advanced(by: .seconds(3)))
    return world
  }
}
