import EtcdTransport
import HostEnvironment
import KubeAPI
import KubeKinds
import Logging
import Primitives

/// Ends custom kinds: deletes the objects of a definition that is being deleted, then lets the definition go. A kind
/// that waited for a name of it gets that.
///
/// Every API server does it, and each deletion may come twice; that does no harm.
struct CustomKindCleaner: Sendable {
  enum Limits {
    /// The least time between two attempts.
    static let interval: Duration = .milliseconds(500)
    /// The most, while finalizers hold objects and nothing changes.
    static let resync: Duration = .seconds(30)
  }

  let reader: ObjectReader
  let pipeline: WritePipeline
  let deleter: ObjectDeleter
  let lister: ObjectLister
  let naming: CustomResourceNaming
  let logger: Logger

  /// Runs until the task is cancelled.
  func run() async {
    // A kind whose objects are held keeps no other one from its end.
    await withDiscardingTaskGroup { group in
      while !Task.isCancelled {
        let watcher = reader.cache.watch(
          prefix: SchemeSource.definitions, bucket: .everything, from: .now, matches: { _ in true })
        guard let watcher else { return }
        defer { reader.cache.stop(watcher, prefix: SchemeSource.definitions) }
        while let notices = await watcher.next() {
          for case .object(let kind, let definition) in notices {
            if kind != .added { await acceptNames(freedBy: definition) }
            guard kind != .deleted, AnyObjectView(definition.value).isBeingDeleted else { continue }
            group.addTask { await clean(definition) }
          }
        }
        // The cache was filled anew, or isn't there yet.
        try? await Task.pause(for: Limits.interval)
      }
    }
  }

  private func acceptNames(freedBy definition: StoredObject) async {
    do throws(StatusError) { try await retryNames(freedBy: definition) } catch {
      logger.warning(
        "cannot recheck CRDs whose names conflicted with {definition}",
        metadata: ["definition": "\(definition.name)", "error": "\(error.message)"])
    }
  }

  /// Rewrites the definitions whose names were refused: the definition that had them is gone, or has other names now.
  private func retryNames(freedBy definition: StoredObject) async throws(StatusError) {
    for (object, value) in naming.definitions(besides: CustomResourceDefinitionView(definition.value))
    where AnyObjectView(value).condition("NamesAccepted")?["status"] == "False" {
      let kind = GroupVersion(group: "apiextensions.k8s.io", version: "v1")
      guard let resource = reader.scheme().resource(kind, "customresourcedefinitions") else { return }
      var known = object
      // Nobody comes back to it later: a write of any definition makes this one fail.
      for _ in 0..<WritePipeline.Limits.attempts {
        let written = try await pipeline.update(known, to: known.value, of: resource, subresource: "", WriteOptions())
        if written != nil { break }
        guard let newest = reader.cache.get(key: known.key, prefix: SchemeSource.definitions) else { break }
        known = newest
      }
    }
  }

  private func clean(_ definition: StoredObject) async {
    let prefixes = [SchemeSource.definitions, CustomResource.stored(by: definition.value)?.storageKeyPrefix()]
    let changes = reader.cache.changes(
      of: prefixes.compactMap { $0 }.map { ($0, .everything) }, andEvery: Limits.resync)
    var wakeUps = changes.makeAsyncIterator()
    while !Task.isCancelled {
      do throws(StatusError) {
        if try await cleanOnce(definition) { return }
        await wakeUps.next()
      } catch {
        logger.warning(
          "cannot finish deleting the CRD {definition} yet",
          metadata: ["definition": "\(definition.name)", "error": "\(error.message)"])
      }
      try? await Task.pause(for: Limits.interval)
    }
  }

  /// - Returns: whether the definition has been let go.
  private func cleanOnce(_ definition: StoredObject) async throws(StatusError) -> Bool {
    guard
      let definitions = reader.scheme().resource(
        GroupVersion(group: "apiextensions.k8s.io", version: "v1"), "customresourcedefinitions")
    else { return true }
    /// The definition as the store has it, unless another server has let it go, and there may be one of its name again.
    func current() async throws(StatusError) -> StoredObject? {
      let found = try await reader.stored(at: definition.key, of: definitions)
      return found?.uid == definition.uid ? found : nil
    }
    if let resource = CustomResource.stored(by: definition.value),
      Scheme.builtIn.resource(resource.groupResource) == nil
    {
      let left = try await lister.page(resource, namespace: "", ListOptions())
      // Listed before the definition was looked at, they are its own.
      guard try await current() != nil else { return true }
      for object in left.objects {
        var options = DeleteOptions()
        options.uid = object.uid
        _ = try await deleter.delete(
          key: object.key, name: object.name, of: resource, options, WriteOptions())
      }
      let page = try await lister.page(resource, namespace: "", ListOptions())
      if !page.objects.isEmpty { return false }
    }
    guard let old = try await current() else { return true }
    var object = old.value
    object["metadata"]["finalizers"] = Value(
      object["metadata"]["finalizers"].strings.filter {
        $0 != CustomResourceDefinitionStrategy.finalizer
      })
    return try await pipeline.update(
      old, to: object, of: definitions, subresource: "", WriteOptions()) != nil
  }
}
