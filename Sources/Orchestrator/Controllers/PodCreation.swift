import KubeAPI
import KubeClient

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
      try await context.client.create(.pods, namespace: key.namespace, pod, answer: .metadata)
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
            expectations.expect(key, made: pod)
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

  /// Deletes pods, several at a time, and tells of each.
  static func delete(
    _ names: [String], of owner: Value, _ key: ObjectKey, _ context: ControllerContext,
    _ expectations: Expectations, message: (String) -> String = { "Deleted pod: \($0)" }
  ) async throws {
    /// - Returns: nil for one that was gone already.
    @Sendable func end(_ name: String) async throws -> String? {
      do {
        try await context.client.delete(.pods, namespace: key.namespace, name: name)
        return name
      } catch let error as StatusError where error.code == 404 {
        return nil
      }
    }
    if names.isEmpty { return }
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
        case .failure(let error): failure = error
        }
        if failure == nil, let name = waiting.popFirst() { group.addTask { try await end(name) } }
      }
      if let failure { throw failure }
    }
  }

  /// Whether the cache shows what was made and deleted last.
  ///
  /// Ask before the pods are read: what came in between would be missing among them, and be made once more.
  static func isSettled(
    _ key: ObjectKey, _ context: ControllerContext, _ expectations: Expectations
  ) -> Bool {
    expectations.areMet(key, upTo: context.informer(.pods).revision) { name in
      guard let pod = context.informer(.pods).get(namespace: key.namespace, name: name) else { return .absent }
      return PodView(pod).isBeingDeleted ? .ending : .alive
    }
  }
}
