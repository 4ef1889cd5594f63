import HostEnvironment
import KubeAPI
import Logging
import Primitives

/// Works through a queue of keys with a function that brings one object's world in line.
///
/// `reconcile` is called for one key at a time by each of a few workers; what it throws is logged and
/// the key tried again later. Losing a race is not worth a warning, because the cache is about to show the winner.
public struct Reconciler<Key: Hashable & Sendable>: Sendable {
  public let name: String
  public let queue: WorkQueue<Key>
  private let workers: Int
  private let log: Logger
  private let reconcile: @Sendable (Key) async throws -> Void

  private static var keysBetweenPauses: Int { 128 }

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
          group.addTask { await Recheck.$current.withValue(Recheck()) { await work() } }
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

  /// Whether another client has changed or deleted the object, or its namespace.
  static func isRace(_ error: any Error) -> Bool {
    guard let error = error as? StatusError else { return false }
    return error.code == 409 || error.code == 404 && error.details?.name.isEmpty == false || error.isTerminating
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
          log.log(
            level: Self.isRace(error) ? .debug : .warning, "reconciling failed; will be tried again",
            metadata: ["controller": "\(name)", "key": "\(key)", "error": "\(error)"])
          queue.retry(key)
        }
      }
      if Recheck.current?.takeRequest() == true { queue.add(key, after: Recheck.interval) }
      queue.done(key)
      ComponentMetrics.shared.observe(duration, [("name", name)], .now - start)
      count += 1
      // Work that never waits would keep its event loop from reading. A yield doesn't help: tasks come before sockets.
      if count % Self.keysBetweenPauses == 0 { try? await Task.pause(for: .microseconds(50)) }
    }
  }
}
