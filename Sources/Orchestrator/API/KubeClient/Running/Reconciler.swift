import HostEnvironment
import KubeAPI
import Logging
import Primitives
import Synchronization

/// Works through a queue of keys with a function that brings one object's world in line.
///
/// `reconcile` is called for one key at a time by each of a few workers; what it throws is logged and
/// the key tried again later. A conflict is no error worth a line: somebody else was faster, and the cache
/// will tell.
public struct Reconciler<Key: Hashable & Sendable>: Sendable {
  public let name: String
  public let queue: WorkQueue<Key>
  private let workers: Int
  private let log: Logger
  private let reconcile: @Sendable (Key) async throws -> Void

  private static var keysBetweenPauses: Int { 128 }
  /// No event ever tells of a new object that is deleted while its informer lists again.
  private static var creationRecheck: Duration { .seconds(30) }

  public init(
    name: String, queue: WorkQueue<Key> = WorkQueue(), workers: Int = 2, log: Logger,
    reconcile: @escaping @Sendable (Key) async throws -> Void
  ) {
    self.name = name
    self.queue = queue
    self.workers = workers
    self.log = log
    self.reconcile = reconcile
  }

  /// Works until the task is cancelled.
  public func run() async {
    tellMetrics()
    await withTaskCancellationHandler {
      await withTaskGroup(of: Void.self) { group in
        for _ in 0..<workers {
          group.addTask { await CreationFlag.$current.withValue(CreationFlag()) { await work() } }
        }
      }
    } onCancel: {
      queue.close()
    }
  }

  private func tellMetrics() {
    let metrics = ComponentMetrics.shared
    let labels = [("name", name)]
    let queue = queue
    metrics.follow(.init("workqueue_depth", "Current queue depth."), labels) { queue.counts.waiting }
    metrics.follow(.init("workqueue_adds_total", "Keys that were queued."), labels) {
      queue.counts.adds
    }
    metrics.follow(.init("workqueue_retries_total", "Keys requeued for a retry."), labels) {
      queue.counts.retries
    }
    metrics.followHistogram(.init("workqueue_queue_duration_seconds", "How long a key waited."), labels) { queue.waits }
  }

  private func work() async {
    let duration = ComponentMetrics.Family(
      "workqueue_work_duration_seconds", "How long the work on a key took.")
    var count = 0
    while let key = await queue.next() {
      let start = MonotonicTime.now
      do {
        try await reconcile(key)
        queue.succeeded(key)
      } catch {
        if !(error is CancellationError) {
          let isConflict = (error as? StatusError)?.code == 409
          log.log(
            level: isConflict ? .debug : .warning, "reconciling failed; will be tried again",
            metadata: ["controller": "\(name)", "key": "\(key)", "error": "\(error)"])
          queue.retry(key)
        }
      }
      #if PLANTED_BUGS
        if PlantedClusterBug.unseenCreation.isPlanted { CreationFlag.current?.isSet.store(false, ordering: .relaxed) }
      #endif
      if CreationFlag.current?.isSet.exchange(false, ordering: .relaxed) == true {
        queue.add(key, after: Self.creationRecheck)
      }
      queue.done(key)
      ComponentMetrics.shared.observe(duration, [("name", name)], .now - start)
      count += 1
      // Work that never waits would keep its event loop from reading. A yield doesn't help: tasks come before sockets.
      if count % Self.keysBetweenPauses == 0 { try? await Task.pause(for: .microseconds(50)) }
    }
  }
}

/// Whether a worker has tried to create an object for its present key.
final class CreationFlag: Sendable {
  @TaskLocal static var current: CreationFlag?
  let isSet: Atomic<Bool> = Atomic(false)
}
