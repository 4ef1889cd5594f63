import Primitives
import Simulator
import Testing

/// A few seeds with every run of the tests; `Tests/Long` runs thousands.
@Suite struct SeedTests {
  @Test(arguments: [1, 2, 3, 4] as [UInt64])
  func aClusterOfThreeSurvives(seed: UInt64) throws {
    var world = SimulatedWorld(seed: seed)
    let report = try world.run()
    #expect(report.operations > 100)
    #expect(report.faults > 0, "a seed without faults proves little")
    #expect(report.watchEvents > 0)
  }

  @Test(arguments: [1, 5] as [Int])
  func otherSizesSurvive(members: Int) throws {
    var options = SimulationOptions()
    options.memberCount = members
    options.faultyTime = .seconds(8)
    var world = SimulatedWorld(seed: 11, options: options)
    #expect(try world.run().operations > 50)
  }

  @Test(arguments: [5, 6] as [UInt64])
  func membersWithTinyMemoryBudgetsSurvive(seed: UInt64) throws {
    var options = SimulationOptions()
    options.limitsMemory = true
    options.faultyTime = .seconds(10)
    var world = SimulatedWorld(seed: seed, options: options)
    #expect(try world.run().valueReads > 0)
  }

  /// The leader is starved, so its distant followers begin a pre-vote before each heartbeat.
  @Test func readsAndKeepAlivesOutlastAPreVote() throws {
    var options = SimulationOptions()
    options.faultyTime = .seconds(5)
    var world = SimulatedWorld(seed: 14_918, options: options)
    #expect(try world.run().operations > 50)
  }

  @Test func theAlarmOfARemovedMemberIsCleared() throws {
    var world = SimulatedWorld(seed: 333)
    #expect(try world.run().membershipChanges > 0)
  }

  @Test func equalSeedsGiveEqualRuns() throws {
    func fingerprint() throws -> [Int] {
      var options = SimulationOptions()
      options.faultyTime = .seconds(6)
      var world = SimulatedWorld(seed: 99, options: options)
      return try world.run().fingerprint
    }
    #expect(try fingerprint() == fingerprint())
  }
}
