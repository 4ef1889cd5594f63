import Synchronization

/// One async lock for each key. Waiters get it in the order in which they came.
final class KeyedMutex: Sendable {
  /// The waiters of each locked key. The max-in-flight limit bounds their number.
  private let queues = Mutex<[String: [CheckedContinuation<Void, Never>]]>([:])

  /// Waits for the lock. The caller holds it until `unlock`.
  func lock(_ key: String) async {
    await withCheckedContinuation { continuation in
      let isFree = queues.withLock { queues in
        guard queues[key] != nil else {
          queues[key] = []
          return true
        }
        queues[key]?.append(continuation)
        return false
      }
      if isFree { continuation.resume() }
    }
  }

  func unlock(_ key: String) {
    let next = queues.withLock { queues -> CheckedContinuation<Void, Never>? in
      guard queues[key]?.isEmpty == false else {
        queues[key] = nil
        return nil
      }
      return queues[key]?.removeFirst()
    }
    next?.resume()
  }
}
