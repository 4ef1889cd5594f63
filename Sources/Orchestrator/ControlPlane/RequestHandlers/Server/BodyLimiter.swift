import Synchronization

/// Bounds the memory of all requests with large bodies. Flow control can't do this: it counts requests regardless of
/// size, and exempts some.
///
/// A body counts twice: as bytes from its arrival on, and, against a much lower bound, while it is decoded into objects
/// of many times its size. A request beyond the first bound gets 429. One beyond the second waits its turn.
///
/// A decoded body stays in memory while its webhooks are called. So each resource with webhooks has a lane of its own
/// for the second bound, and a slow webhook holds up no other resource.
final class BodyLimiter: Sendable {
  struct Limits: Sendable {
    /// Bodies up to this size aren't counted, so that heartbeats and ordinary writes never wait for large ones.
    var smallBytes: Int = 64 << 10
    var heldBytes: Int = 128 << 20
    /// In each lane.
    var decodedBytes: Int = 8 << 20
    /// In all lanes with webhooks together.
    var webhookBytes: Int = 24 << 20
  }

  private struct Waiter {
    let id: UInt64
    let bytes: Int
    let lane: String?
    let continuation: CheckedContinuation<Bool, Never>
  }

  private struct State {
    var heldBytes: Int = 0
    /// By lane; no entry is zero.
    var decodedBytes: [String?: Int] = [:]
    /// In the order of arrival. `Limits.heldBytes` bounds their number.
    var waiters: [Waiter] = []
  }

  private let limits: Limits
  private let state: Mutex<State> = Mutex(State())
  private let nextID: Atomic<UInt64> = Atomic(0)

  init(_ limits: Limits = Limits()) { self.limits = limits }

  func counts(_ bytes: Int) -> Bool { bytes > limits.smallBytes }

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
  /// - Parameter lane: the resource, if webhooks may be called for the request.
  /// - Returns: false where the task was cancelled first, as by the request's timeout.
  func beginDecoding(_ bytes: Int, lane: String? = nil) async -> Bool {
    if bytes <= limits.smallBytes { return true }
    let id: UInt64 = nextID.wrappingAdd(1, ordering: .relaxed).newValue
    return await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        admitWaiters { $0.waiters.append(Waiter(id: id, bytes: bytes, lane: lane, continuation: continuation)) }
        if Task.isCancelled { cancel(id) }
      }
    } onCancel: {
      cancel(id)
    }
  }

  func endDecoding(_ bytes: Int, lane: String? = nil) {
    if bytes <= limits.smallBytes { return }
    admitWaiters { state in
      let rest: Int = state.decodedBytes[lane, default: 0] - bytes
      state.decodedBytes[lane] = rest > 0 ? rest : nil
    }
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
      var waiting: [Waiter] = []
      var webhookBytes: Int = state.decodedBytes.reduce(0) { $0 + ($1.key == nil ? 0 : $1.value) }
      for waiter in state.waiters {
        guard state.decodedBytes[waiter.lane, default: 0] < limits.decodedBytes,
          waiter.lane == nil || webhookBytes < limits.webhookBytes
        else {
          waiting.append(waiter)
          continue
        }
        state.decodedBytes[waiter.lane, default: 0] += waiter.bytes
        if waiter.lane != nil { webhookBytes += waiter.bytes }
        admitted.append(waiter)
      }
      state.waiters = waiting
      return admitted
    }
    for waiter in admitted { waiter.continuation.resume(returning: true) }
  }
}
