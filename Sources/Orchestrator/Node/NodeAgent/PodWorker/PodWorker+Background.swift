import Containers
import HTTP1Client
import HostEnvironment

/// Work that waits for the API, a registry, a hook or a large directory, and so must not hold up the worker's loop.
///
/// Such work never creates or removes a container or a sandbox. It leaves its result in the worker, and the loop
/// decides what follows.
extension PodWorker {
  enum Work: Hashable {
    case publication, volumes, volumeRefresh, resize, storage, imageLookup, claimSizes
    /// The image and the variables of the container with this name.
    case fetch(String)
    case postStart(ContainerID)
  }

  /// Begins `body`, unless the same work is still running. Only the loop calls this.
  ///
  /// - Parameter waits: whether to wait a moment for the end. Most work is quick, and then needs no further decision.
  /// - Returns: whether the work has ended. If not, its end wakes the loop.
  @discardableResult
  func runInBackground(
    _ work: Work, waits: Bool = true, _ body: @escaping @Sendable (isolated PodWorker) async -> Void
  ) async -> Bool {
    guard background[work] == nil else { return false }
    let (stream, end) = AsyncStream<Void>.makeStream()
    background[work] = Task {
      await body(self)
      background[work] = nil
      end.finish()
      if awaitedWork != work { poke() }
    }
    guard waits else { return false }
    awaitedWork = work
    _ = await within(Limits.backgroundWait) { for await _ in stream {} }
    awaitedWork = nil
    return background[work] == nil
  }

  /// Cancels the work for actions that the latest decision no longer has.
  func cancelWork(except actions: [PodLifecycle.Action]) {
    starts = starts.filter { actions.contains($0.value.action) }
    for (work, task) in background {
      let isWanted: Bool =
        switch work {
        case .fetch(let name): starts[name] != nil
        case .postStart(let id): actions.contains { if case .runPostStart(id, _) = $0 { true } else { false } }
        case .volumes: actions.contains(.prepareVolumes)
        case .volumeRefresh, .resize, .imageLookup, .claimSizes: !pod.isDeleted
        case .publication: !isGone
        case .storage: true
        }
      if !isWanted { task.cancel() }
    }
  }

  func endBackgroundWork() async {
    for task in Array(background.values) + preStopHooks.values { task.cancel() }
    preStopHooks = [:]
    for task in background.values { await task.value }
  }
}
