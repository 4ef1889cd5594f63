import Synchronization

/// Has a ``Reconciler`` look at its present key again later, even if no event comes.
///
/// An informer reports nothing of an object that comes and goes between two of its lists. So a worker that relies on an
/// object which its cache lacks, because it has just created or read the object, can't wait for the deletion's event.
public final class Recheck: Sendable {
  static let interval: Duration = .seconds(30)
  @TaskLocal static var current: Recheck?
  private let isRequested: Atomic<Bool> = Atomic(false)

  /// Has no effect outside a reconciler's worker.
  public static func request() { current?.isRequested.store(true, ordering: .relaxed) }

  func takeRequest() -> Bool { isRequested.exchange(false, ordering: .relaxed) }
}
