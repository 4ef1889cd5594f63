import KubeAPI
import KubeClient

/// One attempt to empty a namespace: lists its kinds, deletes what it finds, and lists those kinds again.
///
/// Pods come first, and the rest waits until they are gone: no pod runs on without the network policy that confines it
/// (Kubernetes enhancement 5080, "Ordered Namespace Deletion"). Apart from that, requests run concurrently, so the
/// lists share one read of the store's revision, and the deletions share one disk sync. Each deletion has a uid
/// precondition, which `deletecollection` doesn't support, so a late request can't delete anything in a new namespace
/// of the same name.
struct NamespaceSweep: Sendable {
  /// Requests under way at a time.
  static let width: Int = 8

  let list: @Sendable (ResourceType) async throws -> [Value]
  let delete: @Sendable (ResourceType, AnyObjectView) async throws -> Void

  /// - Returns: what is left.
  func run(_ types: [ResourceType]) async throws -> NamespaceRemains {
    var remains = NamespaceRemains()
    try await sweep(types.filter { $0 == .pods }, &remains)
    if remains.types.isEmpty { try await sweep(types.filter { $0 != .pods }, &remains) }
    return remains
  }

  private func sweep(_ types: [ResourceType], _ remains: inout NamespaceRemains) async throws {
    var deleted: [ResourceType] = []
    for (type, objects) in try await find(types, &remains) {
      let living = objects.map(AnyObjectView.init).filter { !$0.isBeingDeleted }
      if living.isEmpty { remains.add(objects, of: type) } else { deleted.append(type) }
      // If a webhook denies one deletion, the other objects are still deleted. But stop after a server error: an
      // unresponsive webhook would time out again for each object.
      let refusals = try await Self.inBatches(living) { object -> StatusError? in
        do { try await delete(type, object) } catch let error as StatusError {
          return error.code == 404 || error.code == 409 ? nil : error
        }
        return nil
      } until: {
        ($0?.code ?? 0) >= 500
      }
      for case let refusal? in refusals { remains.add(refusal, of: type) }
    }
    for (type, objects) in try await find(deleted, &remains) { remains.add(objects, of: type) }
  }

  /// The objects of each type that could be listed.
  private func find(
    _ types: [ResourceType], _ remains: inout NamespaceRemains
  ) async throws -> [(ResourceType, [Value])] {
    let answers = try await Self.inBatches(types) { type -> Result<[Value], StatusError> in
      do { return .success(try await list(type)) } catch let error as StatusError {
        // A 404 means that the kind was just removed, together with its objects.
        return error.code == 404 ? .success([]) : .failure(error)
      }
    }
    var found: [(ResourceType, [Value])] = []
    for (type, answer) in zip(types, answers) {
      switch answer {
      case .success(let objects): found.append((type, objects))
      case .failure(let error): remains.add(error, of: type)
      }
    }
    return found
  }

  /// Runs `work` in concurrent batches and returns the results in the order of the items. Stops after the first batch
  /// with a result that satisfies `isLast`.
  private static func inBatches<Item: Sendable, Output: Sendable>(
    _ items: [Item], _ work: @escaping @Sendable (Item) async throws -> Output,
    until isLast: (Output) -> Bool = { _ in false }
  ) async throws -> [Output] {
    var outputs: [Output] = []
    while outputs.count < items.count, !outputs.suffix(width).contains(where: isLast) {
      let batch = items.dropFirst(outputs.count).prefix(width)
      outputs += try await withThrowingTaskGroup(of: (Int, Output).self) { group in
        for (index, item) in batch.enumerated() { group.addTask { (index, try await work(item)) } }
        var results: [(Int, Output)] = []
        for try await result in group { results.append(result) }
        return results.sorted { $0.0 < $1.0 }.map(\.1)
      }
    }
    return outputs
  }
}
