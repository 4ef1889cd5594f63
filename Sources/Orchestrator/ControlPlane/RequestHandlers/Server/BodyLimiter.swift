import Synchronization

/// Bounds the memory of all requests with large bodies. Flow control can't do this: it counts requests regardless of
/// size, and exempts some.
///
/// A body counts twice: as bytes from its arrival on, and, against a much lower bound, while it is decoded into objects
/// of many times its size. A request beyond the first bound gets 429. One beyond the second waits its turn.
final class BodyLimiter: Sendable {
  struct Limits: Sendable {
    /// Bodies up to this size aren't counted, so that heartbeats and ordinary writes never wait for large ones.
    var smallBytes: Int = 64 << 10
    var heldBytes: Int = 128 << 20
    var decodedBytes: Int = 8 << 20
  }

  private struct Waiter {
    let id: UInt64
    let bytes: Int
    let continuation: CheckedContinuation<Bool, Never>
  }

  private struct State {
    var heldBytes: Int = 0
    var decodedBytes: Int = 0
    /// In the order of arrival. `Limits.heldBytes` bounds their number.
    var waiters: [Waiter] = []
  }

  private let limits: Limits
  private let state: Mutex<State> = Mutex(State())
  private let nextID: Atomic<UInt64> = Atomic(0)

  init(_ limits: Limits = Limits()) { self.limits = limits }

  /// Counts a body until `release`.
  ///
  /// - Returns: false where there is no room for it.
  func hold(_ bytes: Int) -> Bool {
    if bytes <= limits.smallBytes { return true }
    return state.withLock { state in
      guard state.heldBytes + bytes <= limits.heldBytes else { return false }
      state.heldBytes += bytes
      return true
    }
  }

  func release(_ bytes: Int) {
    if bytes > limits.smallBytes { state.withLock { $0.heldBytes -= bytes } }
  }

  /// Waits for room to decode a body, which the caller keeps until `endDecoding`.
  ///
  /// - Returns: false where the task was cancelled first, as by the request's timeout.
  func beginDecoding(_ bytes: Int) async -> Bool {
    if bytes <= limits.smallBytes { return true }
    let id: UInt64 = nextID.wrappingAdd(1, ordering: .relaxed).newValue
    return await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        admitWaiters { $0.waiters.append(Waiter(id: id, bytes: bytes, continuation: continuation)) }
        if Task.isCancelled { cancel(id) }
      }
    } onCancel: {
      cancel(id)
    }
  }

  func endDecoding(_ bytes: Int) {
    if bytes > limits.smallBytes { admitWaiters { $0.decodedBytes -= bytes } }
  }

  private func cancel(_ id: UInt64) {
    var waiter: Waiter?
    admitWaiters { state in
      if let index = state.waiters.firstIndex(where: { $0.id == id }) { waiter = state.waiters.remove(at: index) }
    }
    waiter?.continuation.resume(returning: false)
  }

  private func admitWaiters(after change: (inout State) -> Void) {
    let admitted: [Waiter] = state.withLock { state in
      change(&state)
      var admitted: [Waiter] = []
      while let first = state.waiters.first, state.decodedBytes < limits.decodedBytes {
        state.decodedBytes += first.bytes
        admitted.append(state.waiters.removeFirst())
      }
      return admitted
    }
    for waiter in admitted { waiter.continuation.resume(returning: true) }
  }
}
