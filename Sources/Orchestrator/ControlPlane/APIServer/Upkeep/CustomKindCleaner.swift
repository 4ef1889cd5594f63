import EtcdTransport
import HostEnvironment
import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema
import Logging
import Primitives
import RequestHandlers

/// Finalizes CustomResourceDefinitions: deletes the custom resources of a definition that is being deleted, then
/// removes its finalizer. A definition that was waiting for one of its names then gets that name.
///
/// Every API server runs a cleaner, so a deletion may be sent twice, which is harmless.
struct CustomKindCleaner: Sendable {
  enum Limits {
    /// The least time between two attempts.
    static let interval: Duration = .milliseconds(500)
    /// The longest time between two attempts, while finalizers block the objects and nothing changes.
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
    // Each definition gets its own task, so that one with blocked objects doesn't delay the deletion of the others.
    await withDiscardingTaskGroup { group in
      // The UIDs of the definitions that have a task. A task's own writes must not start further ones.
      var cleaning: Set<String> = []
      while !Task.isCancelled {
        let watcher = reader.cache.watch(
          prefix: SchemeSource.definitions, bucket: .everything, from: .now, matches: { _ in true })
        guard let watcher else { return }
        defer { reader.cache.stop(watcher, prefix: SchemeSource.definitions) }
        while let notices = await watcher.next() {
          for case .object(let kind, let definition) in notices {
            if kind != .added { await acceptNames(freedBy: definition) }
            if kind == .deleted || !Self.awaitsCleaning(definition) {
              cleaning.remove(definition.uid)
            } else if cleaning.insert(definition.uid).inserted {
              group.addTask { await clean(definition) }
            }
          }
        }
        // The cache was refilled, or isn't ready yet.
        try? await Task.pause(for: Limits.interval)
      }
    }
  }

  /// As in Kubernetes, removing the finalizer by hand stops the deletion of the objects.
  private static func awaitsCleaning(_ definition: StoredObject) -> Bool {
    let view: AnyObjectView = AnyObjectView(definition.value)
    return view.isBeingDeleted && view.finalizers.contains(CustomResourceDefinitionStrategy.finalizer)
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
      // Retry here, since nothing else will: a concurrent write of any definition makes this update fail.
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

  /// - Returns: whether the definition's finalizer has been removed, or the definition is gone.
  private func cleanOnce(_ definition: StoredObject) async throws(StatusError) -> Bool {
    guard
      let definitions = reader.scheme().resource(
        GroupVersion(group: "apiextensions.k8s.io", version: "v1"), "customresourcedefinitions")
    else { return true }
    /// The stored definition; nil if another server has finalized it, even if a new one of the same name exists.
    func current() async throws(StatusError) -> StoredObject? {
      let found = try await reader.stored(at: definition.key, of: definitions)
      return found.flatMap { $0.uid == definition.uid && Self.awaitsCleaning($0) ? $0 : nil }
    }
    /// Sets the condition `Terminating`, and returns the definition as it is then; nil if another write came first.
    func report(
      _ status: String, _ reason: String, _ message: String, in old: StoredObject
    ) async throws(StatusError) -> StoredObject? {
      var object: Value = old.value
      guard object.setCondition("Terminating", status: status, reason: reason, message: message, now: .now) else {
        return old
      }
      let written = try await pipeline.update(old, to: object, of: definitions, subresource: "status", WriteOptions())
      guard case .stored(let reported)? = written else { return nil }
      return reported
    }
    // The definition may have changed since its deletion began, as when its conversion webhook was repaired.
    guard let latest: StoredObject = try await current() else { return true }
    var outcome: (reason: String, message: String) = ("InstanceDeletionCompleted", "removed all instances")
    let stored: ResourceDefinition? = CustomResource.stored(by: latest.value)
    let builtIn: Scheme = .builtIn(at: reader.scheme().version)
    if let resource: ResourceDefinition = stored, builtIn.resource(resource.groupResource) == nil {
      do throws(StatusError) {
        let left = try await lister.page(resource, namespace: "", ListOptions())
        // If the definition still exists after the list, the listed objects belong to it and not to a successor.
        guard try await current() != nil else { return true }
        try await delete(left.objects, of: resource)
      } catch {
        _ = try await report("True", "InstanceDeletionFailed", "can't delete all objects: \(error.message)", in: latest)
        throw error
      }
      let page = try await lister.page(resource, namespace: "", ListOptions())
      if !page.objects.isEmpty {
        guard let old: StoredObject = try await current() else { return true }
        _ = try await report("True", "InstanceDeletionInProgress", "CustomResource deletion is in progress", in: old)
        return false
      }
    } else if stored == nil {
      outcome = ("NeverEstablished", "the resource was never served, so it has no objects")
    } else {
      outcome = ("OverlappingBuiltInResource", "the objects belong to a built-in resource, so they stay")
    }
    guard var old = try await current() else { return true }
    // Other finalizers keep the definition, so their controllers can learn that its objects are gone.
    let finalizers: [String] = old.value["metadata"]["finalizers"].strings
    if finalizers.contains(where: { $0 != CustomResourceDefinitionStrategy.finalizer }) {
      guard let reported = try await report("False", outcome.reason, outcome.message, in: old)
      else { return false }
      old = reported
    }
    var object = old.value
    object["metadata"]["finalizers"] = Value(
      object["metadata"]["finalizers"].strings.filter {
        $0 != CustomResourceDefinitionStrategy.finalizer
      })
    return try await pipeline.update(
      old, to: object, of: definitions, subresource: "", WriteOptions()) != nil
  }

  /// Tries every object, so that one that can't be deleted doesn't keep the others.
  private func delete(_ objects: [StoredObject], of resource: ResourceDefinition) async throws(StatusError) {
    var failure: StatusError?
    for object in objects where !Task.isCancelled {
      var options: DeleteOptions = DeleteOptions()
      options.uid = object.uid
      do throws(StatusError) {
        _ = try await deleter.delete(key: object.key, name: object.name, of: resource, options, WriteOptions())
      } catch {
        // Without the store, each further object would wait for its own timeout.
        if error.code > 500 { throw error }
        failure = failure ?? error
      }
    }
    if let failure { throw failure }
  }
}
