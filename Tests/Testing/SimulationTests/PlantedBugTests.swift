#if PLANTED_BUGS
  import Primitives
  import Testing

  @testable import Simulator

  /// The tester, tested: each fault that was put into the shipped code must be found within a few seeds.
  ///
  /// A planted bug may break an invariant of the core, which ends the process, before a check sees its
  /// effect; so each search runs in a process of its own, which ends well only if no seed found anything.
  @Suite struct PlantedBugTests {
    @Test("Caught", arguments: PlantedBug.allCases)
    func isCaught(bug: PlantedBug) async {
      await #expect(processExitsWith: .failure) { [name = bug.rawValue as String] in
        guard let bug = PlantedBug(rawValue: name) else { return }
        bug.plant()
        var options = SimulationOptions()
        bug.prepare(&options)
        // The seed that is known to find it first; should the world have changed since, the others.
        for seed in [bug.knownSeed] + Array(1...30) {
          var world = SimulatedWorld(seed: seed, options: options)
          do { _ = try world.run() } catch { fatalError("caught by seed \(seed): \(error)") }
        }
      }
    }

    @Test("Caught in the handling of values", arguments: SimulationOptions.valueBugs)
    func isCaught(valueBug: String) async {
      await #expect(processExitsWith: .failure) { [name = valueBug as String] in
        var options = SimulationOptions()
        options.plantValueBug(named: name)
        for seed in 1...10 as ClosedRange<UInt64> {
          var world = SimulatedWorld(seed: seed, options: options)
          do { _ = try world.run() } catch { fatalError("caught by seed \(seed): \(error)") }
        }
      }
    }

    /// What the tests above find is the bug, not the world: without it these worlds are sound.
    @Test(
      "Sound without",
      arguments: [.stalePersisted, .unverifiedSnapshot, .idleRenewal, .earlierRoundConfirms, .onlyFirstSuccessor]
        as [PlantedBug])
    func isSoundWithout(bug: PlantedBug) throws {
      var options = SimulationOptions()
      bug.prepare(&options)
      var world = SimulatedWorld(seed: bug.knownSeed, options: options)
      _ = try world.run()
    }

    @Test("Sound without a bug in the handling of values", arguments: SimulationOptions.valueBugs)
    func isSoundWithout(valueBug: String) throws {
      var options = SimulationOptions()
      options.plantValueBug(named: valueBug)
      options.plantedValueBug = nil
      for seed in 1...3 as ClosedRange<UInt64> {
        var world = SimulatedWorld(seed: seed, options: options)
        _ = try world.run()
      }
    }
  }
#endif
