import Primitives
import Replica
import Synchronization

/// A member's `HistoryGuard`, shared by all its connections.
public final class PeerHistories: Sendable {
  /// A function that a `Mutex` holds directly gains a thunk at each access, until a call overflows the stack.
  private struct Source: Sendable {
    let status: @Sendable () -> ReplicaStatus?
  }

  /// Yields after each meeting, which may have changed the history or brought a verdict.
  public let changes: AsyncStream<Void>
  private let continuation: AsyncStream<Void>.Continuation
  private let state: Mutex<HistoryGuard>
  /// Where the member's status comes from; nil until its network starts.
  private let source: Mutex<Source?> = Mutex(nil)
  /// A copy of `HistoryGuard.isOpen`, which is read for each batch of messages.
  private let opened: Atomic<Bool> = Atomic(true)

  public init(_ historyGuard: HistoryGuard) {
    state = Mutex(historyGuard)
    (changes, continuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  }

  var isOpen: Bool { opened.load(ordering: .relaxed) }

  func observe(_ source: @escaping @Sendable () -> ReplicaStatus?) {
    self.source.withLock { $0 = Source(status: source) }
  }

  /// Calls `body` with a guard that has seen the member's newest status.
  public func with<Answer: Sendable>(_ body: (inout HistoryGuard) -> Answer) -> Answer {
    state.withLock { historyGuard in
      if let status = source.withLock({ $0 })?.status() { historyGuard.observe(status, now: ReplicaService.now) }
      defer { opened.store(historyGuard.isOpen, ordering: .relaxed) }
      return body(&historyGuard)
    }
  }

  func meet(_ meeting: HistoryGuard.Meeting) -> HistoryGuard.Admission {
    defer { wake() }
    return with { $0.meet(meeting) }
  }

  /// Makes `changes` yield.
  public func wake() { continuation.yield() }
}
