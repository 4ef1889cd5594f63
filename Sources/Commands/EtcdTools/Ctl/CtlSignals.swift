import Linux

/// Runs `body` until SIGINT or SIGTERM asks to stop.
///
/// - Returns: nil if a signal came first.
func untilSignal<Answer: Sendable>(
  _ body: @escaping @Sendable () async throws -> Answer
) async throws -> Answer? {
  TerminationSignal.install()
  return try await withThrowingTaskGroup(of: Answer?.self) { group in
    group.addTask { try await body() }
    group.addTask {
      await TerminationSignal.wait()
      return nil
    }
    defer { group.cancelAll() }
    return try await group.next() ?? nil
  }
}
