import CLinux
import Dispatch
import Glibc

/// Lets the supervisor sleep until a part ends, somebody wakes it, or a time has passed.
final class Wakeups {
  private var events: AsyncStream<Void>.Iterator
  /// Ends the current sleep, or the next one. From any thread.
  let wake: @Sendable () -> Void
  private let timer: any DispatchSourceTimer = DispatchSource.makeTimerSource(queue: .global())
  /// One source on a pidfd for each watched process.
  private var exits: [pid_t: any DispatchSourceRead] = [:]

  init() {
    let (stream, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    events = stream.makeAsyncIterator()
    wake = { continuation.yield() }
    timer.setEventHandler(handler: wake)
    timer.activate()
  }

  deinit {
    timer.cancel()
    for source in exits.values { source.cancel() }
  }

  /// Watches these children, which nobody has reaped yet, and no others.
  ///
  /// - Returns: false if the end of one would go unnoticed, as before Linux 5.3.
  func watch(_ children: [pid_t]) -> Bool {
    for pid in exits.keys where !children.contains(pid) { exits.removeValue(forKey: pid)?.cancel() }
    for pid in children where exits[pid] == nil {
      let descriptor = clinux_pidfd_open(pid)
      guard descriptor >= 0 else { return false }
      let source = DispatchSource.makeReadSource(fileDescriptor: descriptor, queue: .global())
      source.setEventHandler { [wake] in
        // The descriptor stays readable.
        source.cancel()
        wake()
      }
      source.setCancelHandler { close(descriptor) }
      source.activate()
      exits[pid] = source
    }
    return true
  }

  /// May return early without a cause.
  func sleep(atMost duration: Duration) async {
    timer.schedule(deadline: .now() + max(0, duration / .seconds(1)))
    await events.next()
  }
}
