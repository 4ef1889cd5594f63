import NIOCore
import NIOPosix

/// A response that another thread builds.
struct BackgroundJob {
  /// Whether it is still to be made and sent. Not asked again after false.
  let isWanted: () -> Bool
  let make: @Sendable () throws -> [UInt8]
  /// Takes the result. Runs on the event loop, like `isWanted`.
  let done: (Result<[UInt8], any Error>) -> Void
}

/// Builds responses on NIO's thread pool if they take long and can't be built in steps: sorted ranges, large
/// transactions, large JSON. Jobs read immutable views.
///
/// An event loop runs one job at a time, because a result counts against no connection's limit until it is sent.
final class BackgroundJobs {
  private let eventLoop: any EventLoop
  /// At most `EtcdServerLimits.waitingJobs`.
  private var waiting: [BackgroundJob] = []
  private var isRunning = false

  init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

  /// Runs a job behind those that wait. A job added from another's `done` runs ahead of them.
  func run(_ job: BackgroundJob) {
    if !isRunning {
      start(job)
    } else if waiting.count < EtcdServerLimits.waitingJobs {
      waiting.append(job)
    } else {
      // Backpressure: the event loop accepts no more requests while it does the work itself.
      job.done(Result { try job.make() })
    }
  }

  private func start(_ job: BackgroundJob) {
    isRunning = true
    let bound = NIOLoopBound((self, job), eventLoop: eventLoop)
    NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop, job.make).whenComplete { result in
      let (jobs, job) = bound.value
      jobs.isRunning = false
      if job.isWanted() { job.done(result) }
      jobs.startNext()
    }
  }

  private func startNext() {
    if isRunning { return }
    // `isWanted` may end a call, whose connection may then bring the next request.
    let wanted = exchange(&waiting, with: []).filter { $0.isWanted() }
    waiting.insert(contentsOf: wanted, at: 0)
    if !isRunning, !waiting.isEmpty { start(waiting.removeFirst()) }
  }
}
