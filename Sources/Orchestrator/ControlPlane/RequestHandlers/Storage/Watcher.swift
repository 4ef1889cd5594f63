import Primitives
import Synchronization

/// The queue between the cache and one client's watch.
package final class Watcher: Sendable {
  /// What a client is told.
  package enum Notice: Sendable {
    case object(WatchCache.EventKind, StoredObject)
    /// An object was modified, and the watcher's reader decides what that is to its selectors.
    case change(from: StoredObject, to: StoredObject)
    /// Every change up to this revision was told.
    case bookmark(Revision, endsInitialEvents: Bool)

    fileprivate var object: StoredObject? {
      switch self {
      case .object(_, let object), .change(_, let object): object
      case .bookmark: nil
      }
    }
  }

  private static let lastID: Atomic<UInt64> = Atomic(0)
  /// Unlike the watcher's address, it is the same in every run of a simulator's seed.
  let id: UInt64 = lastID.add(1, ordering: .relaxed).newValue
  let bucket: WatchCache.Bucket
  /// Nothing up to here is told. It may lie ahead of the cache.
  let start: Revision
  private let matches: @Sendable (StoredObject) -> Bool
  /// Whether modifications are queued as `change`: the selectors need a conversion webhook, which the cache can't call.
  private let keepsPrevious: Bool

  private struct State {
    var queue: [Notice] = []
    /// How many of them were queued as the watch began. The cache holds those anyway, so the bound leaves them out.
    var backlog = 0
    /// The revision at which the initial objects were current; zero for a watch without them.
    var initialRevision: Revision = .zero
    var hasEnded = false
    var consumer: CheckedContinuation<[Notice]?, Never>?

    mutating func takeBatch() -> [Notice] {
      var (count, bytes) = (0, 0)
      while count < queue.count, bytes < WatchCache.Limits.batchBytes {
        bytes += queue[count].object?.packed.heldBytes ?? 0
        count += 1
      }
      backlog = max(0, backlog - count)
      if count == queue.count { return exchange(&queue, with: []) }
      defer { queue.removeFirst(count) }
      return Array(queue[..<count])
    }
  }
  private let state = Mutex(State())

  init(
    bucket: WatchCache.Bucket, start: Revision, keepsPrevious: Bool = false,
    matches: @escaping @Sendable (StoredObject) -> Bool
  ) {
    self.keepsPrevious = keepsPrevious
    self.bucket = bucket
    self.start = start
    self.matches = matches
  }

  // MARK: The cache's side

  /// Queues an event if it concerns this watcher.
  ///
  /// - Returns: false where the queue is full: the watcher must be ended.
  func offer(_ event: WatchCache.Event) -> Bool { notice(of: event).map(enqueue) ?? true }

  private func notice(of event: WatchCache.Event) -> Notice? {
    if event.revision <= start { return nil }
    func concerns(_ object: StoredObject) -> Bool { bucket.contains(object) && matches(object) }
    let wasSeen = event.previous.map(concerns) ?? false
    let isSeen = !event.isDeletion && concerns(event.object)
    switch (wasSeen, isSeen) {
    case (false, false): return nil
    case (false, true): return .object(.added, event.object)
    case (true, true):
      if keepsPrevious, let previous = event.previous { return .change(from: previous, to: event.object) }
      return .object(.modified, event.object)
    case (true, false):
      // The last state that the client knew of, at the revision of the change that took it away.
      if event.isDeletion { return .object(.deleted, event.object) }
      return event.previous.map { .object(.deleted, StoredObject($0, revision: event.revision)) }
    }
  }

  /// Queues an object that was there when the watch began.
  func enqueueInitial(_ object: StoredObject) { enqueueBacklog(.object(.added, object)) }

  func endInitial(at revision: Revision) {
    enqueueBacklog(.bookmark(revision, endsInitialEvents: true))
    state.withLock { $0.initialRevision = revision }
  }

  /// Frees a queue that begins before the cache's oldest event. The client's next watch gets 410, so it misses nothing.
  ///
  /// - Returns: whether the watcher must be ended.
  func dropQueue(ifOlderThan oldest: Revision) -> Bool {
    state.withLock { state in
      guard let first = state.queue.lazy.compactMap(\.object).first,
        max(first.revision, state.initialRevision) < oldest
      else { return false }
      (state.queue, state.backlog, state.hasEnded) = ([], 0, true)
      return true
    }
  }

  /// Queues an event from before the watch began, if it concerns this watcher.
  func replay(_ event: WatchCache.Event) { notice(of: event).map(enqueueBacklog) }

  private func enqueueBacklog(_ notice: Notice) {
    state.withLock { state in
      state.queue.append(notice)
      state.backlog += 1
    }
  }

  func enqueueBookmark(at revision: Revision) {
    if revision >= start { _ = enqueue(.bookmark(revision, endsInitialEvents: false)) }
  }

  private func enqueue(_ notice: Notice) -> Bool {
    let (accepted, consumer) = state.withLock {
      state -> (Bool, CheckedContinuation<[Notice]?, Never>?) in
      if state.hasEnded { return (false, nil) }
      if let consumer = state.consumer {
        state.consumer = nil
        return (true, consumer)
      }
      guard state.queue.count - state.backlog < WatchCache.Limits.eventsPerWatcher else {
        // No later event may follow the gap.
        state.hasEnded = true
        return (false, nil)
      }
      state.queue.append(notice)
      return (true, nil)
    }
    consumer?.resume(returning: [notice])
    return accepted
  }

  /// Ends the watch: what is queued is still told.
  func end() {
    let consumer = state.withLock { state in
      state.hasEnded = true
      defer { state.consumer = nil }
      return state.consumer
    }
    consumer?.resume(returning: nil)
  }

  // MARK: The client's side

  /// A batch of what is queued, or what comes next; nil at the end.
  package func next() async -> [Notice]? {
    await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let ready: [Notice]?? = state.withLock { state in
          if !state.queue.isEmpty { return .some(state.takeBatch()) }
          if state.hasEnded { return .some(nil) }
          state.consumer = continuation
          return .none
        }
        if case .some(let notices) = ready { continuation.resume(returning: notices) }
      }
    } onCancel: {
      end()
    }
  }
}
