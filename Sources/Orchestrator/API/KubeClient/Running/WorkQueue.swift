import HostEnvironment
import Primitives
import Synchronization

/// Keys that wait to be worked on: each at most once, and never by two workers at a time.
///
/// A key that is added while it is being worked on is worked on again afterwards. One whose work failed
/// comes back later and later. Where keys have priorities, the highest of those that wait is next. Keys are all
/// that is queued: what is to be done is decided from the state of the world when the key's turn has come.
public final class WorkQueue<Key: Hashable & Sendable>: Sendable {
  /// The keys of one priority, in order of arrival.
  private struct Lane {
    let priority: Int64
    var keys: [Key] = []
    var head = 0

    mutating func take() -> Key {
      defer {
        head += 1
        if head > 1024, head * 2 > keys.count {
          keys.removeFirst(head)
          head = 0
        }
      }
      return keys[head]
    }
  }

  private struct State {
    /// Those that have keys, the highest priority first; `waiting` has the same keys, with their arrivals.
    var lanes: [Lane] = []
    var waiting: [Key: MonotonicTime] = [:]
    var waits: MetricHistogram = MetricHistogram()
    var working: Set<Key> = []
    /// Added while being worked on.
    var again: Set<Key> = []
    var failures: [Key: Int] = [:]
    /// When keys will be added, the earliest wish of each: one timer a key, however often it is asked for.
    var timers: [Key: (due: MonotonicTime, task: Task<Void, Never>)] = [:]
    var idleWorkers: [CheckedContinuation<Key?, Never>] = []
    var isClosed = false
    var adds = 0
    var retries = 0
  }

  private let state = Mutex(State())
  private let firstRetry: Duration
  private let lastRetry: Duration
  private let priority: (@Sendable (Key) -> Int64)?

  /// - Parameter priority: asked whenever a key begins to wait; nil where all are equal.
  public init(
    firstRetry: Duration = .milliseconds(5), lastRetry: Duration = .seconds(60),
    priority: (@Sendable (Key) -> Int64)? = nil
  ) {
    self.firstRetry = firstRetry
    self.lastRetry = lastRetry
    self.priority = priority
  }

  /// Queues `key`, if it isn't waiting already.
  public func add(_ key: Key) {
    let priority = priority?(key) ?? 0
    let worker: CheckedContinuation<Key?, Never>? = state.withLock { state in
      guard !state.isClosed, state.waiting[key] == nil else { return nil }
      if state.working.contains(key) {
        state.again.insert(key)
        return nil
      }
      state.adds += 1
      if let worker = state.idleWorkers.popLast() {
        state.working.insert(key)
        state.waits.add(0)
        return worker
      }
      state.waiting[key] = .now
      let place = state.lanes.firstIndex { $0.priority <= priority } ?? state.lanes.count
      if place == state.lanes.count || state.lanes[place].priority != priority {
        state.lanes.insert(Lane(priority: priority), at: place)
      }
      state.lanes[place].keys.append(key)
      return nil
    }
    worker?.resume(returning: key)
  }

  /// Queues `key` when `delay` has passed, or earlier if that was asked for before.
  public func add(_ key: Key, after delay: Duration) {
    guard delay > .zero else { return add(key) }
    // Objects ask for any number of seconds, and clocks end.
    let due = MonotonicTime.now + min(delay, .seconds(365 * 86_400))
    state.withLock { state in
      guard !state.isClosed else { return }
      if let timer = state.timers[key] {
        guard due < timer.due else { return }
        timer.task.cancel()
      }
      let task = Task { [weak self] in
        guard (try? await Task.pause(until: due)) != nil else { return }
        self?.fire(key, due)
      }
      state.timers[key] = (due, task)
    }
  }

  private func fire(_ key: Key, _ due: MonotonicTime) {
    let isCurrent = state.withLock { state in
      guard state.timers[key]?.due == due else { return false }
      state.timers[key] = nil
      return true
    }
    if isCurrent { add(key) }
  }

  /// Queues `key` later, the later the more often it has failed in a row.
  public func retry(_ key: Key) {
    let failures = state.withLock { state in
      state.failures[key, default: 0] += 1
      state.retries += 1
      return state.failures[key]!
    }
    add(key, after: backoffDelay(first: firstRetry, doublings: failures - 1, last: lastRetry))
  }

  /// Forgets the key's failures.
  public func succeeded(_ key: Key) { _ = state.withLock { $0.failures.removeValue(forKey: key) } }

  /// How often the key has failed in a row.
  public func failures(of key: Key) -> Int { state.withLock { $0.failures[key] ?? 0 } }

  /// How many keys wait, and how many were queued and tried again so far.
  public var counts: (waiting: Int, adds: Int, retries: Int) {
    state.withLock { ($0.waiting.count, $0.adds, $0.retries) }
  }

  /// How long keys have waited for a worker.
  public var waits: MetricHistogram { state.withLock { $0.waits } }

  /// The next key, which nobody else gets until `done`; nil once the queue is closed.
  public func next() async -> Key? {
    await withCheckedContinuation { continuation in
      let key: Key?? = state.withLock { state in
        if state.isClosed { return .some(nil) }
        guard !state.lanes.isEmpty else {
          state.idleWorkers.append(continuation)
          return .none
        }
        let key = state.lanes[0].take()
        if state.lanes[0].head == state.lanes[0].keys.count { state.lanes.removeFirst() }
        if let arrival = state.waiting.removeValue(forKey: key) { state.waits.add(MonotonicTime.now - arrival) }
        state.working.insert(key)
        return .some(key)
      }
      if let key { continuation.resume(returning: key) }
    }
  }

  /// The work on `key` has ended.
  public func done(_ key: Key) {
    let isWantedAgain = state.withLock { state in
      state.working.remove(key)
      return state.again.remove(key) != nil
    }
    if isWantedAgain { add(key) }
  }

  /// Lets every worker's `next` return nil.
  public func close() {
    let workers = state.withLock { state in
      state.isClosed = true
      for timer in state.timers.values { timer.task.cancel() }
      state.timers = [:]
      defer { state.idleWorkers = [] }
      return state.idleWorkers
    }
    for worker in workers { worker.resume(returning: nil) }
  }
}
