import EtcdWire
import HTTP2
import MVCC
import NIOCore
import NIOPosix
import Primitives

// Answers that take longer than a turn of the event loop may last, and can't be made in steps: ranges in an order of
// their own, transactions, and what becomes much JSON. A thread of NIO's pool makes them, from views, which nobody
// changes.
//
// Each loop has one made at a time: what is finished counts as no connection's until it is sent, so there must not be
// much of it.

/// An answer that another thread makes.
struct BackgroundJob {
  /// Whether the client still waits for it.
  let isWanted: () -> Bool
  let make: @Sendable () throws -> [UInt8]
  /// Takes what was made. On the loop, like `isWanted`.
  let done: (Result<[UInt8], any Error>) -> Void
}

extension ServerLoop {
  /// Has a job done behind those that wait already; from another's `done`, ahead of them.
  func runInBackground(_ job: BackgroundJob) {
    if !isJobRunning {
      start(job)
    } else if waitingJobs.count < EtcdServerLimits.waitingJobs {
      waitingJobs.append(job)
    } else {
      // Here and now: meanwhile the loop takes no more of them.
      job.done(Result { try job.make() })
    }
  }

  private func start(_ job: BackgroundJob) {
    isJobRunning = true
    let bound = NIOLoopBound((self, job), eventLoop: eventLoop)
    NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop, job.make).whenComplete { result in
      let (loop, job) = bound.value
      loop.isJobRunning = false
      if job.isWanted() { job.done(result) }
      loop.startNextJob()
    }
  }

  private func startNextJob() {
    if isJobRunning { return }
    waitingJobs.removeAll { !$0.isWanted() }
    if !waitingJobs.isEmpty { start(waitingJobs.removeFirst()) }
  }

  /// Answers a Range, a RangeStream in one message, or a read-only Txn, whose caller was authorized.
  func answerInBackground(
    _ request: some WireMessage, _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod,
    from view: StoreView, _ term: Term
  ) {
    let request = request.encoded()
    runInBackground(
      BackgroundJob(
        isWanted: { connection.isOpen(stream) },
        make: { try view.answer(method, request) },
        done: { [unowned self] result in
          do {
            let answer = try result.get()
            setHeader(view.revision, term)
            if method == .rangeStream {
              header = Self.opening(of: answer.count, header: header)
              headerMoment = nil
              metrics.streamedOut[method.rawValue] &+= 1
            }
            guard connection.takesParts else { return respond(connection, stream, method, answer) }
            guard begin(connection, stream, method, size: answer.count) else { return }
            connection.send(stream, part: answer)
            finish(connection, stream, method, .ok)
          } catch let error as ApplyError {
            fail(connection, stream, method, GRPCStatus(error))
          } catch {
            fail(connection, stream, method, GRPCStatus(.internal, "\(error)"))
          }
        }))
  }
}

extension StoreView {
  /// The response to an encoded request of KV that only reads, without its header.
  fileprivate func answer(_ method: EtcdMethod, _ request: [UInt8]) throws -> [UInt8] {
    var answer: [UInt8] = []
    try request.withUnsafeBytes { request in
      if method == .txn {
        _ = try transaction(TxnRequest(request), into: &answer)
      } else {
        _ = try range(RangeRequest(request), into: &answer)
      }
    }
    return answer
  }
}
