import Foundation
import Glibc
import Synchronization

/// The signals that ask the process to stop: SIGTERM, SIGINT and, on request, SIGHUP.
///
/// A signal is never lost: until `install` it has its default action, and from then on it is remembered for every later
/// `wait`. Dispatch's signal sources can't promise that, because they register asynchronously. Child processes get the
/// default actions back when they `exec`.
public enum TerminationSignal {
  private struct Waiters {
    var continuations: [UInt64: AsyncStream<Void>.Continuation] = [:]
    var nextID: UInt64 = 0
  }

  private static let waiters: Mutex<Waiters> = Mutex(Waiters())
  // The handler touches only these two. Both are initialized before it is installed.
  private static let number: Atomic<Int32> = Atomic(0)
  private nonisolated(unsafe) static let semaphore: UnsafeMutablePointer<sem_t> = .allocate(capacity: 1)

  /// The signal that has come; nil if none has. SIGTERM asks for less than the others, so it doesn't replace them.
  public static var received: Int32? {
    let value = number.load(ordering: .acquiring)
    return value == 0 ? nil : value
  }

  /// Catches SIGTERM and SIGINT from now on. Call it before anything tells that the process is ready.
  public static func install() { _ = installation }

  /// Catches SIGHUP as well, unless it is ignored, as under nohup.
  public static func installWithHangup() {
    install()
    if !isHangupIgnored { handle(SIGHUP) }
  }

  public static var isHangupIgnored: Bool {
    var current = sigaction()
    sigaction(SIGHUP, nil, &current)
    return unsafeBitCast(current.__sigaction_handler.sa_handler, to: Int.self) == unsafeBitCast(SIG_IGN, to: Int.self)
  }

  /// Returns when a signal has come, or when the task is cancelled.
  public static func wait() async {
    install()
    let (stream, continuation) = AsyncStream.makeStream(of: Void.self)
    let id = waiters.withLock { waiters in
      waiters.nextID += 1
      waiters.continuations[waiters.nextID] = continuation
      return waiters.nextID
    }
    if received == nil { for await _ in stream {} }
    waiters.withLock { $0.continuations[id] = nil }
  }

  private static let installation: Void = {
    number.store(0, ordering: .releasing)
    sem_init(semaphore, 0, 0)
    handle(SIGTERM)
    handle(SIGINT)
    Thread.detachNewThread { wakeWaiters() }
  }()

  private static func handle(_ caught: Int32) {
    signal(caught) { caught in
      if caught != SIGTERM || TerminationSignal.received == nil {
        TerminationSignal.number.store(caught, ordering: .releasing)
      }
      sem_post(TerminationSignal.semaphore)
    }
  }

  private static func wakeWaiters() {
    // Dispatch's threads block all signals, and a parent may have left them blocked: one thread must take them.
    var signals = sigset_t()
    sigemptyset(&signals)
    for caught in [SIGTERM, SIGINT, SIGHUP] { sigaddset(&signals, caught) }
    pthread_sigmask(SIG_UNBLOCK, &signals, nil)
    while true {
      guard sem_wait(semaphore) == 0 else { continue }
      for continuation in waiters.withLock({ Array($0.continuations.values) }) { continuation.finish() }
    }
  }
}
