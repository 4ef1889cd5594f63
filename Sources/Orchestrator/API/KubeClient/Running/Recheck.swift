import Synchronization

/// Asks a ``Reconciler`` to requeue its current key later, even if no event arrives.
///
/// An informer reports no event for an object that is created and deleted between two of its lists. So a worker that
/// has just created or read an object, and doesn't have it in its cache, can't count on a deletion event.
public final class Recheck: Sendable {
  static let interval: Duration = .seconds(30)
  @TaskLocal static var current: Recheck?
  private let isRequested: Atomic<Bool> = Atomic(false)

  /// Has no effect outside a reconciler's worker.
  public static func request() { current?.isRequested.store(true, ordering: .relaxed) }

  func takeRequest() -> Bool { isRequested.exchange(false, ordering: .relaxed) }
}
