import KubeAPI
import KubeClient

/// One walk through all objects of a resource. It holds the metadata of one page at a time.
///
/// Each object gets an empty merge patch. The API server applies a patch to the newest object and creates none, so the
/// pass can neither undo another client's write nor bring a deleted object back.
struct RewritePass: Sendable {
  private enum Limits {
    static let pageObjects: Int = 200
    /// Patches in flight. Several share a log write of the store, and other clients still get their turn.
    static let patches: Int = 8
  }

  /// The migration's.
  let uid: String
  private(set) var progress: MigrationPlan.Progress = MigrationPlan.Progress()
  private(set) var isComplete: Bool = false
  /// The continue token of the first unfinished page, and the number of objects before it.
  private var place: (token: String, objects: Int) = ("", 0)

  init(uid: String) { self.uid = uid }

  /// Rewrites the next page's objects that haven't been written since the checkpoint. After an error, the next call
  /// repeats the page.
  mutating func rewritePage(of type: ResourceType, upTo checkpoint: String, _ client: APIClient) async throws {
    let page: Value = try await client.metadataPage(type, limit: Limits.pageObjects, after: place.token)
    let objects: [AnyObjectView] = page["items"].elements.map(AnyObjectView.init)
    let next: String = page["metadata"]["continue"].string ?? ""
    let last: Int64 = Int64(checkpoint) ?? .max
    let due: [AnyObjectView] = objects.filter { Int64($0.resourceVersion) ?? 0 <= last }
    let seen: Int = place.objects + objects.count
    if !objects.isEmpty || next.isEmpty { progress.total = seen + (page["metadata"]["remainingItemCount"].int ?? 0) }
    progress.done = seen - due.count
    try await withThrowingTaskGroup(of: Void.self) { group in
      for (index, object) in due.enumerated() {
        if index >= Limits.patches, try await group.next() != nil { progress.done += 1 }
        group.addTask {
          do {
            try await client.rewrite(type, ObjectKey(object.object))
          } catch let error as StatusError where error.code == 404 && error.details?.name == object.name {
            // The object was deleted. A 404 without its name comes from a server that doesn't know the version yet.
          }
        }
      }
      while try await group.next() != nil { progress.done += 1 }
    }
    (place, isComplete) = ((next, seen), next.isEmpty)
  }
}
