import NIOCore
import Primitives

// Work that takes longer than a turn of the event loop may last: large ranges, what watchers have missed, hashes. It is
// done in steps of up to a millisecond.
//
// NIO looks at its sockets only when no task is left to do, and a task that queues the next one never leaves none: a
// chain of `execute` lets other tasks in, but shuts every other client's requests out to its end. So all steps of a loop
// wait in one line, whose next slice is due a moment later, behind the sockets.

/// Steps of long work, in the order of their turns.
struct StepQueue {
  private var steps: [(() -> Void)?] = []
  private var first = 0
  /// The next slice is on its way.
  var isScheduled = false

  var isEmpty: Bool { first == steps.count }

  mutating func append(_ step: @escaping () -> Void) { steps.append(step) }

  mutating func takeFirst() -> (() -> Void)? {
    guard !isEmpty else { return nil }
    defer {
      steps[first] = nil
      first += 1
      if 2 * first >= steps.count {
        steps.removeFirst(first)
        first = 0
      }
    }
    return steps[first]
  }
}

extension ServerLoop {
  /// Does a step of long work when the sockets have been looked at, and behind the steps that wait already.
  func later(_ step: @escaping () -> Void) {
    longWork.append(step)
    scheduleLongWork()
  }

  private func scheduleLongWork() {
    if longWork.isScheduled || longWork.isEmpty { return }
    longWork.isScheduled = true
    let bound = NIOLoopBound(self, eventLoop: eventLoop)
    eventLoop.scheduleTask(in: EtcdServerLimits.longWorkPause) { bound.value.doLongWork() }
  }

  private func doLongWork() {
    let end = NIODeadline.now() + EtcdServerLimits.longWorkSlice
    repeat {
      guard let step = longWork.takeFirst() else { break }
      step()
    } while NIODeadline.now() < end
    // The pause begins when what the steps have written is sent: a slice that is due already would come before the sockets.
    let bound = NIOLoopBound(self, eventLoop: eventLoop)
    eventLoop.execute {
      bound.value.longWork.isScheduled = false
      bound.value.scheduleLongWork()
    }
  }
}
