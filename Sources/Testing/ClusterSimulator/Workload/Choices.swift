import SimulatedMachines

func oneIn(_ count: UInt64) -> Bool { world.dice.oneIn(count) }

func pick<Choice>(from choices: [Choice]) -> Choice? { choices.randomElement(using: &world.dice) }

func pick<Choice>(_ first: Choice, _ others: Choice...) -> Choice { pick(from: [first] + others) ?? first }

/// Calls `action` at random times until `end`, each time with one case of a random subset.
///
/// A run that leaves most kinds out takes the others much further. Source: Groce et al., "Swarm Testing", 2012.
///
/// - Parameters:
///   - names: if any of them is a case, the other cases are left out.
///   - usual: the cases to draw from if no name is a case.
func swarm<Kind: CaseIterable>(
  of names: [String], otherwise usual: [Kind], every interval: Duration, until end: Duration,
  _ action: @escaping (Kind) -> Void
) {
  let named: [Kind] = Kind.allCases.filter { names.contains("\($0)") }
  let kinds: [Kind] = Array((named.isEmpty ? usual : named).shuffled(using: &world.dice).prefix(pick(2, 4, 6, .max)))
  var time: Duration = world.uptime
  while time < end, let kind = pick(from: kinds) {
    world.at(time) { action(kind) }
    time += interval * Int(world.dice.below(2_000)) / 1_000
  }
}
