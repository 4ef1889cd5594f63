import NIOCore

/// Lets flooded connections take turns at being read, while an event loop can't keep up with them.
///
/// NIO reads up to a megabyte from every ready socket before it looks at any again. Under overload that takes seconds, in
/// which heartbeats, answers and other clients' keep-alives wait. What is not read stays with its sender, and costs less
/// than a refusal.
final class ReadTurns {
  /// A connection that had less to read never waits.
  static let floodedBytes: Int = 16 << 10
  /// Turns begin when one pass of the loop has spent so long on flooded connections.
  private static let longPass: TimeAmount = .milliseconds(50)
  /// A pass reads about so much of them, and twice as much after each short one.
  private static let leastBytesPerPass: Int = 128 << 10
  private static let shortPass: TimeAmount = .milliseconds(2)

  private var waiting: CircularBuffer<(bytes: Int, resume: () -> Void)> = []
  private var spent: TimeAmount = .zero
  private var bytesPerPass: Int = ReadTurns.leastBytesPerPass
  private var isEndScheduled: Bool = false
  /// Ends a pass in which the resumed connections had little to read.
  private var timer: Scheduled<Void>?

  /// A flooded connection has been read, from `start` until now.
  ///
  /// - Returns: whether it must `wait` before it is read again.
  func didRead(since start: NIODeadline, on loop: any EventLoop) -> Bool {
    spent += .now() - start
    if !isEndScheduled {
      isEndScheduled = true
      timer.take()?.cancel()
      loop.assumeIsolated().execute { self.endPass(on: loop) }
    }
    return spent > Self.longPass || !waiting.isEmpty
  }

  /// - Parameter bytes: what its last read brought.
  func wait(bytes: Int, resume: @escaping () -> Void) { waiting.append((bytes, resume)) }

  private func endPass(on loop: any EventLoop) {
    bytesPerPass = spent < Self.shortPass && !waiting.isEmpty ? bytesPerPass * 2 : Self.leastBytesPerPass
    (spent, isEndScheduled) = (.zero, false)
    var left: Int = bytesPerPass
    while left > 0, let (bytes, resume) = waiting.popFirst() {
      left -= bytes
      resume()
    }
    if waiting.isEmpty { return }
    // Behind the tasks that are queued, or the timer could fire before the sockets are read.
    loop.assumeIsolated().execute { [self] in
      timer = loop.assumeIsolated().scheduleTask(in: Self.shortPass) { self.endPass(on: loop) }
    }
  }
}
