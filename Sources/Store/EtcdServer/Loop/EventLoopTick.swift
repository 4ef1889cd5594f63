import NIOCore
import Primitives

/// Calls `onEnd` once the event loop has read from all its ready sockets.
///
/// The first call of a tick queues a task, which runs after the socket reads in progress. So a tick's batch holds the
/// requests of many connections.
final class EventLoopTick {
  /// Hands the tick's batches to the replica. Set once, by `ServerLoop`.
  var onEnd: () -> Void = {}
  private let eventLoop: any EventLoop
  private var isScheduled = false

  init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

  /// Makes sure that `onEnd` runs at the end of this tick.
  @inline(__always)
  func scheduleEnd() {
    if isScheduled { return }
    isScheduled = true
    let bound = NIOLoopBound(self, eventLoop: eventLoop)
    eventLoop.execute { bound.value.end() }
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
