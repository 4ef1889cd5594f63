import HostEnvironment

/// What `work` returns, or nil where that takes longer than `limit` or the calling task is cancelled.
///
/// Work whose time is over is cancelled and waited for, so it must end when it is cancelled.
public func within<Answer: Sendable, Failure: Error>(
  _ limit: Duration, _ work: @escaping @Sendable () async throws(Failure) -> Answer
) async throws(Failure) -> Answer? {
  let first = await withTaskGroup(of: Result<Answer, Failure>?.self) { group in
    group.addTask {
      do throws(Failure) {
        return .success(try await work())
      } catch {
        return .failure(error)
      }
    }
    group.addTask {
      try? await Task.pause(for: limit)
      return nil
    }
    defer { group.cancelAll() }
    return await group.next() ?? nil
  }
  return try first?.get()
}
