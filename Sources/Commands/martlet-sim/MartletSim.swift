import ArgumentParser
import Simulator

extension Scenario: ExpressibleByArgument {}
extension OperatorDay.Action: ExpressibleByArgument {}

/// `martlet-sim`: the store's shipped cores under every fault that they must survive.
@main
struct MartletSim: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "martlet-sim",
    abstract: "Run store clusters on a simulated clock, network and disk.",
    discussion: """
      One seed is one run: equal seeds give equal runs, on every machine. A failing one is printed with the \
      command that replays it.

        martlet-sim --seed 42 --trace  one run, and all that happens in it
        martlet-sim --seeds 1000       seeds 1...1000
        martlet-sim --first 5000 --hours 24 --seconds 120
                                       a simulated day, in runs of two minutes
      """)

  @Option(help: "Run this seed alone.")
  var seed: UInt64?

  @Option(help: "The first seed of a series.")
  var first: UInt64 = 1

  @Option(help: "How many seeds to run; without it 100, or as many as --hours takes.")
  var seeds: UInt64?

  @Option(help: "Run seeds until this many hours are simulated.")
  var hours: Double?

  @Option(help: "How long faults go on in each run, in simulated seconds. (default: 30, or the scenario's)")
  var seconds: Int?

  @Option(help: "Make faults and requests rarer by this factor, for long runs.")
  var sparseness: UInt64 = 1

  @Option(
    help: ArgumentHelp(
      "Send all clients' requests in bursts at this interval, for long runs.", valueName: "milliseconds"))
  var bursts: Int?

  @Option(help: "How many clients there are. (default: 8)")
  var clients: Int?

  @Option(help: "Members of the cluster; without it most seeds have three, some one or five.")
  var members: Int?

  @Option(help: "Stop after this many seconds, even if seeds remain.")
  var limit: Int?

  @Flag(help: "Stop at the first seed that fails.")
  var stopAtFailure = false

  @Flag(help: "Print everything that happens.")
  var trace = false

  @Flag(help: "Print the counts as a row of a Markdown table at the end.")
  var row = false

  @Option(help: "Concentrate on these faults, instead of the general workload.")
  var scenario: Scenario?

  @Flag(help: "Run only each seed's day of an operator, who copies, wipes, salvages and restores members.")
  var days: Bool = false

  @Option(help: ArgumentHelp("With --days: let the operator mostly take this action.", valueName: "action"))
  var favour: OperatorDay.Action?

  // Debug builds of earlier releases had these two flags.
  @Option(help: .hidden) var plant: String?
  @Flag(help: .hidden) var general: Bool = false

  func validate() throws {
    if plant != nil || general {
      let arguments: String = (general ? "--general " : "") + (plant ?? "BUG")
      throw ValidationError("bugs are planted in a copy of the source: Scripts/find-bugs/planted-bugs \(arguments)")
    }
    if days, scenario != nil || hours != nil { throw ValidationError("--days takes no --scenario or --hours") }
    if favour != nil, !days { throw ValidationError("--favour needs --days") }
    if let members, !(1...7).contains(members) {
      throw ValidationError("--members must be 1 to 7")
    }
    if !(1...100).contains(sparseness) { throw ValidationError("--sparseness must be 1 to 100") }
    if let bursts, !(1...60_000).contains(bursts) { throw ValidationError("--bursts must be 1 to 60000") }
    if let clients, !(1...1_000).contains(clients) { throw ValidationError("--clients must be 1 to 1000") }
    if let seconds, !(1...3_600).contains(seconds) { throw ValidationError("--seconds must be 1 to 3600") }
    if seed != nil, hours != nil || seeds != nil {
      throw ValidationError("--seed runs one seed, and can't be combined with --seeds or --hours")
    }
    if let hours, !(hours > 0 && hours < 1e6) { throw ValidationError("--hours must be more than 0") }
  }

  func run() throws {
    var options = scenario?.options ?? SimulationOptions()
    if let seconds { options.faultyTime = .seconds(seconds) }
    options.sparseness = sparseness
    options.burstInterval = bursts.map { .milliseconds($0) }
    if let clients { options.clientCount = clients }
    let ownMembers: Int? = members ?? scenario?.options.memberCount
    if trace { options.trace = { print($0) } }
    let scenarioFlag: String = scenario.map { "--scenario \($0.rawValue) " } ?? ""
    let daysFlags: String = "--days " + (favour.map { "--favour \($0.rawValue) " } ?? "")
    var series = Series(first: seed ?? first)
    while !isOver(series) {
      let seed = series.next
      options.memberCount = ownMembers ?? SimulationOptions.memberCount(ofSeed: seed)
      var world = SimulatedWorld(seed: seed, options: options)
      do {
        if !days { series.total.add(try world.run()) }
        if scenario == nil { series.count(try OperatorDay(seed: seed, trace: options.trace).run(favouring: favour)) }
      } catch {
        series.failures.append(seed)
        print("seed \(seed): \(error)")
        print(
          "  replay: martlet-sim --seed \(seed) --seconds \(options.faultyTime.components.seconds) "
            + "--sparseness \(sparseness) " + (days ? daysFlags : scenarioFlag)
            + (bursts.map { "--bursts \($0) " } ?? "") + (clients.map { "--clients \($0) " } ?? "")
            + "--members \(options.memberCount) --trace")
      }
      series.next += 1
      series.printProgress(of: count)
    }
    series.printSummary(hasWorlds: !days)
    if row { print(series.row) }
    if !series.failures.isEmpty || series.hasTooManyUndecided { throw ExitCode(1) }
  }

  /// How many seeds there are to run at most.
  private var count: UInt64? {
    if seed != nil { return 1 }
    return seeds ?? (hours == nil ? 100 : nil)
  }

  private func isOver(_ series: Series) -> Bool {
    if let count, series.done >= count { return true }
    if let hours, series.total.simulatedSeconds >= hours * 3_600 { return true }
    if let limit, series.elapsed > Double(limit) { return true }
    return stopAtFailure && !series.failures.isEmpty
  }
}
