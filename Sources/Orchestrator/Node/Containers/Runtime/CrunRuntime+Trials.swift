import Images
import Synchronization

/// Finds out whether the machine can run containers at all.
extension CrunRuntime {
  struct Trials {
    /// The time between trials. Each that fails adds lines to the kernel's log.
    static let interval: Duration = .seconds(10)

    var hasPassed: Bool = false
    var hasUserNamespaces: Bool = false
    /// What the last trial found, and when the next one is due.
    var problem: String?
    var next: ContinuousClock.Instant = .now
  }

  var crun: CrunFeatures { state.withLock { $0.crun } }

  /// Why this machine can run no container; nil if it can. Does nothing once the trials have passed. Blocks.
  public func tryMachine() -> String? {
    var trials: Trials = state.withLock { $0.trials }
    guard !trials.hasPassed, trials.next <= .now else { return trials.problem }
    do {
      trials.problem =
        try crunProblem()
        ?? KernelTrials.overlayProblem(
          scratch: settings.root + "/overlay-test", layers: settings.images.layersDirectory)
      trials.hasPassed = trials.problem == nil
    } catch {
      // The agent's checks of the disk report why it can't be written.
      trials.problem = nil
    }
    (trials.hasUserNamespaces, trials.next) = (KernelTrials.hasUserNamespaces, .now + Trials.interval)
    state.withLock { [trials] in $0.trials = trials }
    return trials.problem
  }

  /// Asks crun again if it was unusable, since the operator may have replaced it.
  private func crunProblem() -> String? {
    if crun.version != nil, crun.problem(on: cgroups) == nil { return nil }
    do {
      let found: CrunFeatures = try CrunFeatures.ask()
      state.withLock { $0.crun = found }
      return found.problem(on: cgroups)
    } catch { return error.description }
  }
}
