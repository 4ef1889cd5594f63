import KubeAPI
import KubeClient

/// The garbage collector's writes to one dependent.
///
/// Each write names a version of the object, because the object may have found another owner since it was judged.
/// After a conflict, the write is repeated on the newest version if that has the same owners and finalizers. Otherwise
/// an object whose status changes all the time would always be ahead of the cache, and never be collected.
struct DependentWrites: Sendable {
  /// After this many conflicts in a row, the work queue's back-off takes over.
  private static let attempts: Int = 10

  let dependent: AnyObjectView
  let type: ResourceType
  let client: APIClient

  private var namespace: String? { type.isNamespaced ? dependent.namespace : nil }
  private var references: [Value] { dependent.object["metadata"]["ownerReferences"].elements }

  /// A policy in a request replaces the object's own finalizer, so the request has to repeat what the finalizer says.
  ///
  /// - Parameter isAwaited: an owner's foreground deletion waits for the objects below this one.
  static func propagation(finalizers: [String], isAwaited: Bool) -> String {
    if isAwaited { return "Foreground" }
    if finalizers.contains("orphan") { return "Orphan" }
    return finalizers.contains("foregroundDeletion") ? "Foreground" : "Background"
  }

  func delete(isAwaited: Bool) async throws {
    let policy: String = Self.propagation(finalizers: dependent.finalizers, isAwaited: isAwaited)
    try await write {
      try await client.delete(
        type, namespace: namespace, name: dependent.name, uid: dependent.uid, resourceVersion: $0, propagation: policy)
    }
  }

  /// Lets the object's owners go before it.
  ///
  /// - Returns: the writes to the changed object; nil if the object is gone.
  func unblockOwners() async throws -> DependentWrites? {
    let unblocked: [Value] = references.map { reference in
      var reference: Value = reference
      if reference["blockOwnerDeletion"] == true { reference["blockOwnerDeletion"] = false }
      return reference
    }
    return try await replaceOwners(by: unblocked).map { Self(dependent: AnyObjectView($0), type: type, client: client) }
  }

  /// Removes the references to the owners with these uids.
  func release(from owners: Set<String>) async throws {
    _ = try await replaceOwners(by: references.filter { !owners.contains($0["uid"].string ?? "") })
  }

  private func replaceOwners(by references: [Value]) async throws -> Value? {
    try await write {
      let metadata: Value = [
        "uid": Value(dependent.uid), "resourceVersion": Value($0), "ownerReferences": .array(references),
      ]
      return try await client.patch(type, namespace: namespace, name: dependent.name, .merge, ["metadata": metadata])
    }
  }

  /// - Returns: the response; nil if the object is gone.
  @discardableResult
  private func write(_ request: (_ version: String) async throws -> Value) async throws -> Value? {
    var (version, attempt): (String, Int) = (dependent.resourceVersion, 1)
    while true {
      do {
        return try await request(version)
      } catch let error as StatusError where error.code == 404 {
        return .none
      } catch let error as StatusError where error.code == 409 && attempt < Self.attempts {
        guard let current: Value = try await client.find(type, namespace: namespace, name: dependent.name),
          ["uid", "ownerReferences", "finalizers", "deletionTimestamp"].allSatisfy({
            current["metadata"][$0] == dependent.object["metadata"][$0]
          })
        else { throw error }
        (version, attempt) = (AnyObjectView(current).resourceVersion, attempt + 1)
      }
    }
  }
}
