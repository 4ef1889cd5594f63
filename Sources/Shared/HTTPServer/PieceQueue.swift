import Synchronization

/// Pieces on their way from an event loop to the one task that takes them, and how they end.
final class PieceQueue: Sendable {
  private struct State {
    var pieces: [[UInt8]] = []
    var end: Result<Void, any Error>?
    var reader: CheckedContinuation<[UInt8]?, any Error>?
  }
  private let state = Mutex(State())

  /// The next piece; nil at the end. For one task at a time.
  ///
  /// - Parameters:
  ///   - wait: called where there is none yet, and somebody should see to it.
  ///   - cancel: called behind the end that a cancelled task makes.
  /// - Throws: the error that the queue ended with; `CancellationError` if the task is cancelled, which ends it.
  func next(
    wait: () -> Void, cancel: @Sendable () -> Void = {}
  ) async throws -> [UInt8]? {
    try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        let ready: Result<[UInt8]?, any Error>? = state.withLock { state in
          if !state.pieces.isEmpty { return .success(state.pieces.removeFirst()) }
          if let end = state.end { return end.map { nil } }
          state.reader = continuation
          return nil
        }
        if let ready { continuation.resume(with: ready) } else { wait() }
      }
    } onCancel: {
      finish(.failure(CancellationError()))
      cancel()
    }
  }

  /// Whether somebody waits for the next piece.
  var isAwaited: Bool { state.withLock { $0.reader != nil } }

  func add(_ piece: [UInt8]) {
    let reader = state.withLock { state in
      defer { state.reader = nil }
      if state.reader == nil { state.pieces.append(piece) }
      return state.reader
    }
    reader?.resume(returning: piece)
  }

  /// The first end counts.
  func finish(_ end: Result<Void, any Error>) {
    let (reader, end) = state.withLock { state in
      let known = state.end ?? end
      state.end = known
      defer { state.reader = nil }
      return (state.reader, known)
    }
    reader?.resume(with: end.map { nil })
  }

  /// Drops what nobody took.
  ///
  /// - Returns: how many bytes that was.
  func removeAll() -> Int {
    state.withLock { state in
      defer { state.pieces = [] }
      return state.pieces.reduce(0) { $0 + $1.count }
    }
  }
}
