import KubeAPI
import KubeClient
import Primitives

/// Makes and deletes pods for a controller.
enum PodCreation {
  enum Limits {
    /// Pods that one object makes or deletes at a time, each on a connection of its own.
    static let concurrentWrites = 16
  }

  /// Makes pods in batches that double: a template that is refused is refused once, not five hundred times. Once a
  /// batch has its full size, the next pod follows whenever one is made.
  ///
  /// What was made is expected of the cache; each is told by an event about `owner`.
  static func create(
    _ pods: [Value], of owner: Value, _ key: ObjectKey, _ context: ControllerContext,
    _ expectations: Expectations
  ) async throws {
    @Sendable func make(_ pod: Value) async throws -> Value {
      try await expectations.create(pod, .pods, for: key, context.client)
    }
    var left = pods[...]
    var batch = 1
    while !left.isEmpty {
      let size = batch
      let some = size < Limits.concurrentWrites ? left.prefix(size) : left
      try await withThrowingTaskGroup(of: Value.self) { group in
        var waiting = some.dropFirst(size)
        for pod in some.prefix(size) { group.addTask { try await make(pod) } }
        // What was asked for along with a failure may have been made: all answers are waited for.
        var failure: (any Error)?
        while let result = await group.nextResult() {
          switch result {
          case .success(let pod):
            context.events.record(
              owner, .normal, reason: "SuccessfulCreate", message: "Created pod: \(AnyObjectView(pod).name)")
          case .failure(let error):
            if (error as? StatusError)?.isTerminating != true {
              context.events.record(
                owner, .warning, reason: "FailedCreate", message: "Error creating: \(error)")
            }
            failure = error
          }
          if failure == nil, let pod = waiting.popFirst() { group.addTask { try await make(pod) } }
        }
        if let failure { throw failure }
      }
      left = left.dropFirst(some.count)
      batch = min(2 * size, Limits.concurrentWrites)
    }
  }

  /// Deletes pods, several at a time, with an event for each. A pod that a policy protects holds up no other.
  ///
  /// - Parameter pods: those that were judged. A newer pod with one of their names stays.
  static func delete(
    _ names: [String], among pods: [PodView], of owner: Value, _ key: ObjectKey, _ context: ControllerContext,
    _ expectations: Expectations, message: (String) -> String = { "Deleted pod: \($0)" }
  ) async throws {
    if names.isEmpty { return }
    let uids: [String: String] = Dictionary(pods.map { ($0.name, $0.uid) }) { first, _ in first }
    /// - Returns: nil for one that was gone already.
    @Sendable func end(_ name: String) async throws -> String? {
      guard let uid = uids[name] else { return nil }
      do {
        try await context.client.delete(.pods, namespace: key.namespace, name: name, uid: uid)
        return name
      } catch let error as StatusError where error.code == 404 {
        return nil
      } catch let error where error.leavesOutcomeUnknown {
        // Otherwise the next plan might choose another pod, and two would go for one.
        expectations.expect(key, deleted: name, isUncertain: true)
        throw error
      }
    }
    try await withThrowingTaskGroup(of: String?.self) { group in
      var waiting = names.dropFirst(Limits.concurrentWrites)
      for name in names.prefix(Limits.concurrentWrites) { group.addTask { try await end(name) } }
      var failure: (any Error)?
      while let result = await group.nextResult() {
        switch result {
        case .success(let name):
          guard let name else { break }
          expectations.expect(key, deleted: name)
          context.events.record(owner, .normal, reason: "SuccessfulDelete", message: message(name))
        case .failure(let error):
          failure = error
          if !(error is StatusError) || error.leavesOutcomeUnknown { waiting = [] }
          if isRefusal(error) {
            context.events.record(owner, .warning, reason: "FailedDelete", message: "Error deleting: \(error)")
          }
        }
        if let name = waiting.popFirst() { group.addTask { try await end(name) } }
      }
      if let failure { throw failure }
    }
  }

  /// Whether an error concerns the user. A conflict and a terminating namespace resolve themselves.
  static func isRefusal(_ error: any Error) -> Bool {
    guard let status = error as? StatusError else { return !(error is CancellationError) }
    return status.code != 409 && !status.isTerminating
  }

  /// Whether the cache shows the pods that were made and deleted last. Ask before the pods are read.
  static func isSettled(
    _ owner: Value, _ context: ControllerContext, _ expectations: Expectations
  ) async throws -> Bool {
    try await expectations.areMet(
      ObjectKey(owner), in: context.informer(.pods), selector: "\(LabelSelector.ofWorkload(owner))", context.client)
  }
}
