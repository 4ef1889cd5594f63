import HostEnvironment
import Synchronization

/// Suspends tasks until they get a seat of a `PriorityLevel`.
final class LevelGate: Sendable {
  /// The queue in which a request waited, or why it got no seat.
  typealias Outcome = Result<Int?, PriorityLevel.Refusal>

  private struct Waiter {
    let queue: Int
    let description: LevelReport.Request?
    let continuation: CheckedContinuation<Outcome, Never>
  }

  private struct State {
    var level = PriorityLevel()
    var waiters: [UInt64: Waiter] = [:]
    var lastRequest: UInt64 = 0
    var advice: RetryAdvice = RetryAdvice()
  }

  private let state = Mutex(State())

  /// Takes a seat if one is free.
  func takeSeat() -> Bool { state.withLock { $0.level.takeSeat() } }

  /// Returns the seconds after which the refused client should try again.
  func noteRefusal() -> Int { state.withLock { $0.advice.refuse(at: .now) } }

  /// Waits for a seat, until the time is over or the task is cancelled.
  ///
  /// - Parameter description: how `report` shows the request.
  func wait(flow: UInt64, as description: LevelReport.Request? = nil, atMost patience: Duration) async -> Outcome {
    let request = state.withLock { state in
      state.lastRequest += 1
      return state.lastRequest
    }
    let end = MonotonicTime.now + patience
    let timer = Task {
      do { try await Task.pause(until: end) } catch { return }
      giveUp(request, .timeOut)
    }
    defer { timer.cancel() }
    return await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let outcome = state.withLock { state -> Outcome? in
          // A seat may have come free since it was asked for.
          if state.level.takeSeat() { return .success(nil) }
          // The cancellation handler or the timer may have fired already, and neither fires twice.
          if Task.isCancelled { return .failure(.cancelled) }
          if MonotonicTime.now >= end { return .failure(.timeOut) }
          do throws(PriorityLevel.Refusal) {
            let queue = try state.level.enqueue(request, flow: flow)
            state.waiters[request] = Waiter(queue: queue, description: description, continuation: continuation)
            return nil
          } catch {
            return .failure(error)
          }
        }
        if let outcome { continuation.resume(returning: outcome) }
      }
    } onCancel: {
      giveUp(request, .cancelled)
    }
  }

  private func giveUp(_ request: UInt64, _ reason: PriorityLevel.Refusal) {
    let waiter = state.withLock { state -> Waiter? in
      guard let waiter = state.waiters.removeValue(forKey: request) else { return nil }
      state.level.withdraw(request, from: waiter.queue)
      return waiter
    }
    waiter?.continuation.resume(returning: .failure(reason))
  }

  /// The level's queues. The routes add their counts.
  func report(named name: String) -> LevelReport {
    state.withLock { state in
      let queues: [Int: LevelReport.Queue] = state.level.queues.mapValues { [waiters = state.waiters] queue in
        LevelReport.Queue(
          waiting: queue.waiting.compactMap { waiters[$0]?.description }, executing: queue.executing,
          served: queue.served)
      }
      return LevelReport(name: name, queueCount: state.level.queuing?.queues ?? 0, queues: queues)
    }
  }

  /// Mutates the level, and resumes the waiters that get a seat as a result.
  func change(_ change: (inout PriorityLevel) -> Void) {
    let woken = state.withLock { state in
      change(&state.level)
      return state.level.dispatch().compactMap { state.waiters.removeValue(forKey: $0) }
    }
    for waiter in woken { waiter.continuation.resume(returning: .success(waiter.queue)) }
  }
}
