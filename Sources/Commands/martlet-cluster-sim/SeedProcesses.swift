import ClusterSimulator
import Foundation
import Linux

/// Runs each seed in a fork of this process: so a run depends on no earlier one, and a crash is one seed's failure.
struct SeedProcesses {
  /// The CPU time limit of a run. It ends a run that hangs within one step.
  private static let secondsPerRun: rlim_t = 1_800

  let simulation: ClusterSimulation
  let options: ClusterSimulation.Options
  /// The parent directory of each process's folder.
  let directory: String
  private(set) var running: [pid_t: UInt64] = [:]

  mutating func start(_ seed: UInt64) throws {
    // Swift hides fork(2) because of threads. NIO's are idle here, and no run uses them.
    let fork = unsafeBitCast(dlsym(nil, "fork"), to: (@convention(c) () -> pid_t).self)
    fflush(nil)
    let pid: pid_t = fork()
    guard pid >= 0 else { throw SystemError("fork", "") }
    guard pid == 0 else {
      running[pid] = seed
      return
    }
    var limit = rlimit(rlim_cur: Self.secondsPerRun, rlim_max: Self.secondsPerRun)
    setrlimit(Int32(RLIMIT_CPU.rawValue), &limit)
    let folder: String = "\(directory)/\(getpid())"
    guard mkdir(folder, 0o700) == 0, chdir(folder) == 0,
      (try? Disk.write(Array(JSONEncoder().encode(simulation.run(seed: seed, options))), to: folder + "/outcome"))
        != nil
    else { exit(1) }
    exit(0)
  }

  /// Waits for any run.
  mutating func next() throws -> (seed: UInt64, outcome: ClusterSimulation.Outcome) {
    var status: Int32 = 0
    let pid: pid_t = wait(&status)
    guard let seed = running.removeValue(forKey: pid) else { throw SystemError("wait", "") }
    let folder: String = "\(directory)/\(pid)"
    defer { try? Disk.removeTree(folder) }
    guard status == 0 else { return (seed, .init(failure: "the process ended with wait status \(status)")) }
    return (seed, try JSONDecoder().decode(ClusterSimulation.Outcome.self, from: Data(Disk.read(folder + "/outcome"))))
  }
}
