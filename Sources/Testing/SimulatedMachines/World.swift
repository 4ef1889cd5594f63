import HostEnvironment
import Primitives
@_spi(ExperimentalCustomExecutors) import _Concurrency

package final class SimulatedMachine: @unchecked Sendable {
  package let name: String
  /// How wrong its wall clock is.
  package var clockError: Duration = .zero
  /// The device at each mount point, by its real path.
  package var mounts: [String: String] = [:]

  package init(_ name: String) { self.name = name }
}

/// One run of a program, from its start to its crash.
package final class SimulatedProcess: @unchecked Sendable {
  package let program: String
  package let machine: SimulatedMachine
  package let startTime: Duration
  package fileprivate(set) var isAlive: Bool = true
  /// It takes no step before this time.
  package var pausedUntil: Duration = .zero
  /// The same for every run of the program on this machine.
  package let name: String

  fileprivate init(_ program: String, on machine: SimulatedMachine, at time: Duration) {
    (self.program, self.machine, startTime, name) = (program, machine, time, "\(machine.name)/\(program)")
  }
}

/// Runs the tasks of all simulated processes on one thread, in the order that a seed picks.
///
/// It replaces Swift's global executor. A *step* is one job of a task: the code between two suspensions. Steps take no
/// time; when none is ready, the clock jumps to the next timer.
///
/// A step belongs to the process that was current when the step became ready. So one process never resumes another's
/// task directly: it goes through a ``Mailbox`` or `act(as:)`. A crash drops the process's steps. Its tasks are never
/// freed, which is why each seed runs in a Unix process of its own.
package final class World: SimulatedHost, TaskExecutor, @unchecked Sendable {
  /// There can be only one global executor.
  package static let shared: World = World()
  /// More steps than this without the clock advancing count as a busy loop.
  private static let stepsAtOneTime: Int = 1_000_000

  private struct Executors: ExecutorFactory {
    static var mainExecutor: any MainExecutor { PlatformExecutorFactory.mainExecutor }
    static var defaultExecutor: any TaskExecutor { World.shared }
  }

  package struct BusyLoop: Error {
    package let process: String
  }

  package var dice: RandomSource = RandomSource(seed: 0)
  package private(set) var uptime: Duration = .zero
  /// The true time at an uptime of zero, since 1970: at first 2030-01-01.
  package var epoch: Duration = .seconds(1_893_456_000)
  package private(set) var stepCount: Int = 0
  package private(set) var current: SimulatedProcess = .init("simulator", on: SimulatedMachine("outside"), at: .zero)
  /// Ends `run` after the present step.
  package var isStopped: Bool = false
  private var ready: [(process: SimulatedProcess, work: () -> Void)] = []
  private var timers: TimerHeap = TimerHeap()

  /// Call it once, before any task exists.
  package func install() {
    simulatedHost = self
    _createExecutors(factory: Executors.self)
  }

  // MARK: Processes

  @discardableResult
  package func start(
    _ program: String, on machine: SimulatedMachine, _ main: @escaping @Sendable () async -> Void
  ) -> SimulatedProcess {
    let process = SimulatedProcess(program, on: machine, at: uptime)
    act(as: process) { _ = Task.detached { await main() } }
    return process
  }

  func kill(_ process: SimulatedProcess) { process.isAlive = false }

  /// The tasks that `work` starts or resumes belong to `process`.
  package func act(as process: SimulatedProcess, _ work: () -> Void) {
    let outer: SimulatedProcess = exchange(&current, with: process)
    work()
    current = outer
  }

  // MARK: Time

  /// Runs `event` outside every process. Events of one time keep their order.
  package func at(_ time: Duration, _ event: @escaping () -> Void) { timers.insert(event, at: max(time, uptime)) }

  package func after(_ delay: Duration, _ event: @escaping () -> Void) { at(uptime + delay, event) }

  /// Short times are as likely as long ones: each doubling has the same chance.
  package func duration(_ range: ClosedRange<Duration>) -> Duration {
    let doublings: Int = Int((range.upperBound / range.lowerBound).exponent)
    let permille: UInt64 = (1_000 + dice.below(1_000)) << dice.below(UInt64(doublings + 1))
    return min(range.lowerBound * Int(permille) / 1_000, range.upperBound)
  }

  package func run(for duration: Duration) throws(BusyLoop) {
    let end: Duration = uptime + duration
    var firstStep: Int = stepCount
    while !isStopped {
      guard ready.isEmpty else {
        if stepCount - firstStep > Self.stepsAtOneTime { throw BusyLoop(process: ready[0].process.name) }
        takeStep()
        continue
      }
      guard let next = timers.nextTime, next <= end else {
        uptime = end
        return
      }
      if next > uptime { (uptime, firstStep) = (next, stepCount) }
      while timers.nextTime == next { timers.removeNext()() }
    }
  }

  private func takeStep() {
    ready.swapAt(Int(dice.below(UInt64(ready.count))), ready.count - 1)
    let step = ready.removeLast()
    guard step.process.isAlive else { return }
    guard step.process.pausedUntil <= uptime else { return at(step.process.pausedUntil) { self.ready.append(step) } }
    stepCount += 1
    act(as: step.process, step.work)
  }

  // MARK: What the shipped code sees

  package func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    ready.append((current, { job.runSynchronously(on: self.asUnownedTaskExecutor()) }))
  }

  package var wallTime: Duration { wallTime(on: current.machine) }

  package func wallTime(on machine: SimulatedMachine) -> Duration { epoch + uptime + machine.clockError }

  /// The root is shared, so no component mounts anything itself.
  package var mountTable: String {
    current.machine.mounts.sorted { $0.key < $1.key }
      .reduce("1 0 0:1 / / rw shared:1 - tmpfs tmpfs rw") { $0 + "\n2 1 \($1.value) / \($1.key) rw - ext4 disk rw" }
  }

  package func random() -> UInt64 { dice.next() }

  package func schedule(after delay: Duration, _ work: @escaping () -> Void) {
    guard delay > .zero else { return ready.append((current, work)) }
    after(delay) { [current] in self.ready.append((current, work)) }
  }

  package func sleep(for duration: Duration) async throws {
    // A real timer is never early, and never exact.
    _ = try await Mailbox<Never>().receive(within: max(duration, .zero) + .microseconds(1))
  }
}

package var world: World { .shared }
