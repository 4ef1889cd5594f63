import CLinux
import Foundation
import Linux

/// Runs `work` on a thread of its own, which may hang and which nothing else uses afterwards.
///
/// - Parameter pid: the process whose network namespace the thread enters.
func blocking<Answer: Sendable>(
  inNetworkOf pid: Int32? = nil, _ work: @escaping @Sendable () throws -> Answer
) async throws -> Answer {
  let limit = Checkup.Limits.answer
  return try await withCheckedThrowingContinuation { continuation in
    Thread.detachNewThread {
      let result = Result {
        if let pid {
          let namespace = try Descriptor(opening: "/proc/\(pid)/ns/net", O_RDONLY)
          try SystemError.check(clinux_setns(namespace.number, CLINUX_NEW_NETWORK), "enter a network namespace")
        }
        return try Checkup.Limits.$answer.withValue(limit, operation: work)
      }
      continuation.resume(with: result)
    }
  }
}

extension Sequence where Element: Sendable {
  func concurrentMap<Answer: Sendable>(_ transform: @escaping @Sendable (Element) async -> Answer) async -> [Answer] {
    var answers: [Answer] = []
    for task in map({ element in Task { await transform(element) } }) { answers.append(await task.value) }
    return answers
  }
}

/// Returns the result of `work`, or nil after the timeout. Late work is abandoned, because a write to a dead disk can't
/// be cancelled.
func abandoning<Answer: Sendable>(
  after timeout: Duration, _ work: @escaping @Sendable () async throws -> Answer
) async throws -> Answer? {
  let (answers, sink) = AsyncThrowingStream<Answer, any Error>.makeStream()
  let worker = Task {
    do { sink.yield(try await work()) } catch { sink.finish(throwing: error) }
  }
  let timer = Task {
    try await Task.sleep(for: timeout)
    sink.finish()
  }
  defer {
    worker.cancel()
    timer.cancel()
  }
  for try await answer in answers { return answer }
  return nil
}
