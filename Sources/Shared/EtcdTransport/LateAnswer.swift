/// A call that was silent for too long, and is still open: the cause of its `.unknownOutcome`.
///
/// The call ends at its deadline, or when this value is dropped.
struct LateAnswer: Error {
  typealias Outcome = Result<[UInt8], StoreError>

  /// Yields once.
  let outcomes: AsyncStream<Outcome>

  /// Races the open call against another attempt, and cancels the loser.
  ///
  /// - Parameters:
  ///   - isSafe: whether `other` repeats the call. If so, a failure of the first call is ignored.
  ///   - other: returns nil to leave the outcome to the first call.
  func race(
    isSafe: Bool, against other: @escaping @Sendable () async -> Outcome?
  ) async -> (outcome: Outcome, isLate: Bool) {
    let (ends, sink) = AsyncStream<(outcome: Outcome, isLate: Bool)>.makeStream()
    let first: Task<Void, Never> = Task {
      for await outcome in outcomes {
        if isSafe, case .failure = outcome { return }
        sink.yield((outcome, true))
      }
    }
    let second: Task<Void, Never> = Task { if let outcome = await other() { sink.yield((outcome, false)) } }
    defer { for task in [first, second] { task.cancel() } }
    for await end in ends { return end }
    return (.failure(StoreError(.cancelled, "the request was cancelled")), false)
  }
}
