import EtcdTransport
import Primitives
import Synchronization

/// Reads the store's current revision for many callers at once.
///
/// A consistent list needs a revision that was read after the list was asked for. Callers that come
/// while a read is under way can't use its answer, which may be older than they are; they share the
/// next one. So however many lists arrive, at most one read is under way and one waits.
package final class RevisionReader: Sendable {
  private typealias Waiter = CheckedContinuation<Result<Revision, StoreError>, Never>

  private struct State {
    var isReading = false
    /// Who waits for the read under way, and who for the next one.
    var current: [UInt64: Waiter] = [:]
    var next: [UInt64: Waiter] = [:]
    var lastID: UInt64 = 0
  }
  private let state = Mutex(State())
  private let store: any ObjectStore

  init(store: any ObjectStore) { self.store = store }

  /// A revision that the store had reached after this was called.
  ///
  /// - Throws: what the store does, and `cancelled` where the caller was cancelled first.
  package func read() async throws(StoreError) -> Revision {
    let id = state.withLock { state in
      state.lastID += 1
      return state.lastID
    }
    let result = await withTaskCancellationHandler {
      await withCheckedContinuation { waiter in add(waiter, id) }
    } onCancel: {
      let waiter = state.withLock { state in
        state.next.removeValue(forKey: id) ?? state.current.removeValue(forKey: id)
      }
      waiter?.resume(returning: .failure(Self.cancelled))
    }
    return try result.get()
  }

  private static let cancelled = StoreError(.cancelled, "the request was cancelled")

  private func add(_ waiter: Waiter, _ id: UInt64) {
    let (isCancelled, isFirst) = state.withLock { state in
      // Cancellation that comes later finds the waiter; one that came before is seen here.
      if Task.isCancelled { return (true, false) }
      state.next[id] = waiter
      defer { state.isReading = true }
      return (false, !state.isReading)
    }
    if isCancelled { waiter.resume(returning: .failure(Self.cancelled)) }
    if isFirst { Task { await serve() } }
  }

  /// Reads until nobody waits.
  private func serve() async {
    while takeUp() {
      let result = await Self.result(store)
      let waiters = state.withLock { state in
        defer { state.current = [:] }
        return state.current
      }
      for waiter in waiters.values { waiter.resume(returning: result) }
    }
  }

  /// A read starts: who comes from now on is too late for it.
  private func takeUp() -> Bool {
    state.withLock { state in
      swap(&state.current, &state.next)
      state.isReading = !state.current.isEmpty
      return state.isReading
    }
  }

  private static func result(_ store: any ObjectStore) async -> Result<Revision, StoreError> {
    do throws(StoreError) { return .success(try await store.currentRevision()) } catch {
      return .failure(error)
    }
  }
}
