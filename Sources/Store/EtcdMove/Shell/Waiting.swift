/// Runs `body`, and cancels it after `timeout`.
///
/// - Throws: `MoveFailure` with the message `complaint` on timeout, or the error that `body` throws.
func within<Value: Sendable>(
  _ timeout: Duration, _ complaint: String, _ body: @escaping @Sendable () async throws -> Value
) async throws -> Value {
  try await withThrowingTaskGroup(of: Value.self) { group in
    group.addTask { try await body() }
    group.addTask {
      try await Task.sleep(for: timeout)
      throw MoveFailure(complaint)
    }
    defer { group.cancelAll() }
    guard let value = try await group.next() else { throw CancellationError() }
    return value
  }
}

/// Returns as soon as `condition` holds. It is polled: a move waits for few things, and briefly.
func waitUntil(_ condition: () throws -> Bool) async throws {
  while try !condition() { try await Task.sleep(for: .milliseconds(2)) }
}
