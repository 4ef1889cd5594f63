import Containers
import HostEnvironment
import KubeAPI
import KubeClient

/// Keeps one task for each probe of a pod's running containers, each at its own pace.
///
/// Which probes there are to be is the lifecycle's to say; this starts and ends the tasks.
actor ProbeRunner {
  struct Key: Hashable {
    var container: ContainerID
    var kind: ProbeKind
  }
  struct Wanted: Sendable, Equatable {
    var settings: ProbeSettings
    var name: String
    /// When the container started: the initial delay counts from there.
    var startedAt: Timestamp
    /// When the sandbox was created: the period counts from there.
    var podStartedAt: Timestamp
    /// Whether this is the readiness probe of a container that isn't ready.
    var awaitsReadiness: Bool
  }
  /// Takes a probe's outcome and duration, and returns whether the container is ready after it.
  typealias Report = @Sendable (Key, _ name: String, ProbeTracker.Outcome, Duration) async -> Bool

  private struct Running {
    let task: Task<Void, Never>
    /// The wait for the next probe. Cancelling it leaves a probe that is under way alone.
    var wait: Task<Void, any Error>?
    var isExpedited: Bool = false
  }

  private let handlers: HandlerRunner
  private let report: Report
  private var running: [Key: Running] = [:]
  private var lastPodState: [Value] = []

  init(_ handlers: HandlerRunner, report: @escaping Report) {
    self.handlers = handlers
    self.report = report
  }

  /// Makes the running probes these.
  ///
  /// - Parameters:
  ///   - address: the pod's.
  ///   - podState: values whose change has the unready containers probed at once.
  func run(_ wanted: [Key: Wanted], address: String?, podState: [Value]) {
    for (key, probe) in running where wanted[key] == nil {
      probe.task.cancel()
      probe.wait?.cancel()
      running[key] = nil
    }
    for (key, probe) in wanted {
      if running[key] == nil {
        running[key] = Running(task: Task { await repeatProbe(key, probe, address: address) })
      } else if probe.awaitsReadiness, podState != lastPodState {
        running[key]?.isExpedited = true
        running[key]?.wait?.cancel()
      }
    }
    lastPodState = podState
  }

  func stop() { run([:], address: nil, podState: []) }

  private func repeatProbe(_ key: Key, _ probe: Wanted, address: String?) async {
    let (wallClock, origin) = (Timestamp.wallClock(), MonotonicTime.now)
    var schedule = ProbeSchedule(
      probe.settings, podAge: wallClock.since(probe.podStartedAt), containerAge: wallClock.since(probe.startedAt),
      awaitsReadiness: probe.awaitsReadiness)
    while !Task.isCancelled {
      if running[key]?.isExpedited == true { schedule.expedite(at: .now - origin) }
      let wait = Task { [due = origin + schedule.due] in try await Task.pause(until: due) }
      running[key]?.isExpedited = false
      running[key]?.wait = wait
      guard case .success = await wait.result, !Task.isCancelled else { continue }
      let start: MonotonicTime = .now
      let outcome = await handlers.probe(probe.settings, key.container, address: address)
      if Task.isCancelled { return }
      let isReady: Bool = await report(key, probe.name, outcome, .now - start)
      schedule.probed(
        at: .now - origin, isSuccess: outcome.isSuccess, awaitsReadiness: key.kind == .readiness && !isReady)
    }
  }
}
