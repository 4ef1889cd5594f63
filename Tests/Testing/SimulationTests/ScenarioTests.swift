import Testing

@testable import Simulator

/// Without a planted bug every scenario passes, so a failure with one is due to that bug.
@Suite struct ScenarioTests {
  @Test(arguments: Scenario.allCases) func isSoundWithoutABug(scenario: Scenario) throws {
    // Run the first seeds that found a planted bug in the scenario. For most scenarios that is just seed 1.
    let seeds: [UInt64] =
      switch scenario {
      case .replacedLeaders: [27]
      case .rotAndCrashes: [3]
      default: scenario.options.limitsMemory == true ? [1, 2, 3] : [1]
      }
    for seed in seeds {
      var world = SimulatedWorld(seed: seed, options: scenario.options)
      _ = try world.run()
    }
  }

  @Test func aCommitBetweenTwoUnpublishedMembershipsCountsByTheEarlierOne() throws {
    var options = Scenario.replacedLeaders.options
    options.memberCount = 5
    var world = SimulatedWorld(seed: 1, options: options)
    #expect(try world.run().membershipChanges >= 2)
  }
}
