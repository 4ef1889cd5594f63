import NIOCore
import Primitives

/// Calls `onEnd` once the event loop has read from all its ready sockets.
///
/// The first call of a tick queues a task, which runs after the socket reads in progress. So a tick's batch holds the
/// requests of many connections.
final class EventLoopTick {
  /// Hands the tick's batches to the replica, and flushes the connections. Set once, by `ServerLoop`.
  var onEnd: () -> Void = {}
  private let eventLoop: any EventLoop
  private var isScheduled = false
  /// When the earliest timer fires; nil if none is set.
  private var timerDue: Instant?

  init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

  /// Makes sure that `onEnd` runs at the end of this tick.
  @inline(__always)
  func scheduleEnd() {
    if isScheduled { return }
    isScheduled = true
    let bound = NIOLoopBound(self, eventLoop: eventLoop)
    eventLoop.execute { bound.value.end() }
  }

  /// Makes sure that `onEnd` runs at `due`, or earlier.
  func scheduleEnd(at due: Instant) {
    if let timerDue, timerDue <= due { return }
    timerDue = due
    eventLoop.assumeIsolated().scheduleTask(deadline: .uptimeNanoseconds(due.nanoseconds)) { [self] in
      if timerDue == due { timerDue = nil }
      onEnd()
    }
  }

  /// Runs `body` as a tick of its own, which saves the task that would end it.
  @inline(__always)
  func run(_ body: () -> Void) {
    isScheduled = true
    body()
    end()
  }

  private func end() {
    isScheduled = false
    onEnd()
  }
}

extension Instant {
  /// The time by the event loops' clock, which deadlines of calls use too.
  static var now: Instant { Instant(nanoseconds: NIODeadline.now().uptimeNanoseconds) }
}
