import ArgumentParser
import ClusterSimulator
import Foundation
import Linux
import Primitives

@main
struct MartletClusterSim: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "martlet-cluster-sim",
    abstract: "Run the control plane and kubelets on a simulated clock and network.",
    discussion: "With one build, equal seeds give equal runs. A failure is printed with the command that replays it.")

  @Option(help: "Run this seed; can be repeated.")
  var seed: [UInt64] = []

  @Option(help: "The first seed of a series.")
  var first: UInt32 = 1

  @Option(help: "How many seeds a series has.")
  var seeds: UInt32 = 100

  @Option(help: "How long users and faults go on in each run, in simulated seconds.")
  var seconds: Int = 180

  @Option(help: "How many nodes there are. (default: 2 to 5, by the seed)")
  var nodes: Int?

  @Option(help: "Pods of one more Deployment, which no user changes.")
  var pods: Int = 0

  @Option(help: "Make users and faults rarer by this factor, for long runs.")
  var sparseness: Int = 1

  @Option(
    parsing: .upToNextOption,
    help: "Draw only from these activities or faults: \(ClusterSimulation.kinds.joined(separator: ", ")).")
  var only: [String] = []

  @Option(help: "How many runs go on at once.")
  var jobs: Int = Machine.processors

  @Option(help: "Start no seed after this many seconds.")
  var limit: UInt32?

  @Flag(help: "Start at the oldest version of Kubernetes, not the newest. Half of the seeds raise it halfway.")
  var oldest: Bool = false

  @Flag(help: "Run each seed twice, and fail if the runs differ.")
  var twice: Bool = false

  @Flag(help: "Start no seed after a failure.")
  var stopAtFailure: Bool = false

  @Flag(help: "Print every fault, write and log line.")
  var trace: Bool = false

  // Debug builds of earlier releases had this flag.
  @Option(help: .hidden) var plant: [String] = []

  func validate() throws {
    if let bug = plant.first {
      throw ValidationError(
        "bugs are planted in a copy of the source: Scripts/find-bugs/simulate-cluster --plant \(bug)")
    }
    let bounds: [(flag: String, value: Int, range: ClosedRange<Int>)] = [
      ("seeds", Int(seeds), 1...1_000_000), ("seconds", seconds, 1...86_400),
      ("nodes", nodes ?? 1, 1...ClusterSimulation.mostNodes), ("pods", pods, 0...50),
      ("sparseness", sparseness, 1...1_000), ("jobs", jobs, 1...1_024),
    ]
    for (flag, value, range) in bounds where !range.contains(value) {
      throw ValidationError("--\(flag) must be \(range.lowerBound) to \(range.upperBound)")
    }
    if let unknown = only.first(where: { !ClusterSimulation.kinds.contains($0) }) {
      throw ValidationError("--only: '\(unknown)' is neither an activity nor a fault")
    }
    if trace, seed.count != 1 || twice { throw ValidationError("--trace shows one run: give one --seed") }
  }

  /// The flags that shape a run.
  private var runFlags: String {
    var flags: String = "--seconds \(seconds) --pods \(pods) --sparseness \(sparseness)"
    if !only.isEmpty { flags += " --only " + only.joined(separator: " ") }
    if oldest { flags += " --oldest" }
    if let nodes { flags += " --nodes \(nodes)" }
    return flags
  }

  func run() throws {
    // The order of a Dictionary must be the same in every run, and Swift reads this variable at its start.
    if ProcessInfo.processInfo.environment["SWIFT_DETERMINISTIC_HASHING"] != "1" {
      setenv("SWIFT_DETERMINISTIC_HASHING", "1", 1)
      // A larger cache of free blocks and huge pages save a seventh of the CPU time.
      setenv(
        "GLIBC_TUNABLES", "glibc.malloc.tcache_count=60000:glibc.malloc.hugetlb=1:glibc.malloc.top_pad=33554432", 0)
      execv(Disk.realPath("/proc/self/exe") ?? "", CommandLine.unsafeArgv)
      throw SystemError("exec", CommandLine.arguments[0])
    }
    var options = ClusterSimulation.Options()
    (options.faultyTime, options.nodes, options.extraPods) = (.seconds(seconds), nodes, pods)
    (options.sparseness, options.only, options.isTracing) = (sparseness, only, trace)
    // Kubelets sync their files, which is free in memory.
    let directory: String = (access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp") + "/martlet-sim-\(UUID())"
    try Disk.makeDirectories(directory, mode: 0o700)
    defer { try? Disk.removeTree(directory) }
    let simulation = try ClusterSimulation(directory: directory, startsOldest: oldest)
    let outcomes = try runSeries(SeedProcesses(simulation: simulation, options: options, directory: directory))
    let failed: Int = outcomes.count { $0.failure != nil }
    func sum(_ part: (ClusterSimulation.Outcome) -> Int) -> Int { outcomes.map(part).reduce(0, &+) }
    print(
      "\(outcomes.count) seeds, \(failed) failed: \(sum(\.seconds)) simulated seconds, \(sum(\.faults)) faults,",
      "\(sum(\.requests)) requests, \(sum(\.steps)) steps, digest \(String(UInt(bitPattern: sum(\.digest)), radix: 16))"
    )
    if failed > 0 { throw ExitCode.failure }
  }

  private func runSeries(_ processes: consuming SeedProcesses) throws -> [ClusterSimulation.Outcome] {
    var waiting: ArraySlice<UInt64> = ArraySlice(seed.isEmpty ? (0..<seeds).map { UInt64(first) + UInt64($0) } : seed)
    var outcomes: [UInt64: ClusterSimulation.Outcome] = [:]
    let start: ContinuousClock.Instant = .now
    while true {
      while processes.running.count < jobs, let seed = waiting.popFirst() {
        for _ in 0..<(twice ? 2 : 1) { try processes.start(seed) }
      }
      if processes.running.isEmpty { return Array(outcomes.values) }
      var (seed, outcome) = try processes.next()
      if let limit, .now - start > .seconds(limit) { waiting = [] }
      if let earlier = outcomes[seed] {
        if earlier == outcome { continue }
        outcome.failure = "two runs differ"
      }
      outcomes[seed] = outcome
      guard let failure = outcome.failure else { continue }
      print("Seed \(seed): \(failure)\n  replay: martlet-cluster-sim --seed \(seed) \(runFlags) --trace")
      if stopAtFailure { waiting = [] }
    }
  }
}
