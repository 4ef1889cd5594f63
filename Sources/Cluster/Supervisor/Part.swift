/// Something that `martlet up` runs: the store's members, the API servers, the nodes.
///
/// Parts start one after the other, each when the one before is ready, and stop in the reverse order. In between, the
/// ``ProcessTable`` restarts their processes. All calls come from one task.
protocol Part {
  /// Launches the part's processes.
  func start() async throws

  /// Returns when the next part can rely on this one.
  func waitUntilReady() async throws

  /// Called when all parts have started. Waits for what may depend on a later part.
  func finishStart() async throws

  /// What proves that the part serves, beyond its processes running, which the ``ProcessTable`` reports for all parts.
  /// Read once, when all parts have started. It has no default, so that a new part must decide.
  var checks: [MachineCheck] { get }

  /// Blocks until the processes have exited, except those that outlive the supervisor. Also called after a start that
  /// failed halfway.
  func stop()
}

extension Part {
  func finishStart() async throws {}
}

/// Thrown by a part so that all parts start again, with what it has saved. Pods keep running.
struct Reconfigured: Error {}

extension [any Part] {
  /// Starts the parts, runs `body`, and stops the parts however that ends.
  func running<Result>(_ body: () async throws -> Result) async throws -> Result {
    var started: [any Part] = []
    defer { for part in started.reversed() { part.stop() } }
    for part in self {
      started.append(part)
      try await part.start()
      try await part.waitUntilReady()
    }
    for part in self { try await part.finishStart() }
    return try await body()
  }
}
