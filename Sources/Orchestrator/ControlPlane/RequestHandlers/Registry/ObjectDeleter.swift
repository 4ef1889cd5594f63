import KubeAPI
import KubeKinds
import KubeSchema
import Primitives

/// Graceful deletion: preconditions, grace periods, finalizers and the propagation policy.
package struct ObjectDeleter: Sendable {
  let reader: ObjectReader
  let writer: StoreWriter
  let pipeline: WritePipeline
  let dynamicAdmission: DynamicAdmission
  let allocator: ServiceAllocator
  let now: @Sendable () -> Timestamp

  /// Deletes an object, or marks it so that it goes when its grace period and finalizers are over.
  ///
  /// - Returns: nil where there is no such object.
  package func delete(
    key: String, name: String, of resource: ResourceDefinition, _ deletion: DeleteOptions,
    _ options: WriteOptions
  ) async throws(StatusError) -> WriteResult? {
    var options = options
    options.isIdempotent = deletion.revision == nil
    let node: String? = options.author?.nodeName
    let hasWebhooks: Bool = dynamicAdmission.hasWebhooks(for: .delete, of: resource, subresource: "")
    var attempts: WriteAttempts = WriteAttempts(
      pipeline.queue, key: key, callsWebhooks: hasWebhooks || resource.storage.webhook != nil,
      isDryRun: options.isDryRun)
    defer { attempts.end() }
    while true {
      try await attempts.begin()
      guard let old = try await reader.stored(at: key, of: resource) else { return nil }
      if let node { try NodeRestriction.checkDeletion(of: old, by: node, in: resource) }
      try await allocator.admitRelease(of: old, from: resource)
      try deletion.checkPreconditions(old, of: resource)
      var object = reader.cache.readValues.value(of: old)
      let before = object
      mark(&object, of: resource, deletion)
      let isComplete = object.isDeletionComplete
      let isUnchanged: Bool = object == before && !isComplete
      // Admission also sees the repeated deletion of an object that only waits for its finalizers.
      if !isUnchanged || before["metadata"]["deletionGracePeriodSeconds"] == 0 {
        var shown: DeleteOptions = deletion
        if resource.isPod, before["metadata"]["deletionTimestamp"].isNull {
          shown.gracePeriodSeconds = object["metadata"]["deletionGracePeriodSeconds"].integer
        }
        try await dynamicAdmission.admitDelete(of: old, from: resource, shown, options)
      }
      if isUnchanged { return .unchanged(old) }
      if resource.isNode, !options.isDryRun {
        if node == nil {
          try await LeftNode.forget(name, reader, pipeline)
        } else if try await !LeftNode.save(old, of: resource, reader, pipeline) {
          continue
        }
      }
      if isComplete {
        if let removed = try await pipeline.remove(old, of: resource, options) {
          guard resource.isPod else { return attempts.finish(.deleted(removed)) }
          object["metadata"]["resourceVersion"] = Value(String(removed.revision.rawValue))
          let last: StoredObject = StoredObject(removed, as: object)
          // The DELETED event shares these bytes. A dry run and a lost answer have no revision of their own.
          if last.revision > max(old.revision, reader.cache.revision) { reader.cache.anticipate(last) }
          return attempts.finish(.deleted(last))
        }
        continue
      }
      // Write the object back in its stored form: marking it for deletion is the same in every API version.
      let marked: Value = resource.storage.versions?.normalized(object) ?? resource.storage.served(object)
      let outcome = try await writer.put(marked, of: resource, key: old.key, expected: old.revision, options)
      switch outcome {
      case .done(let stored): return attempts.finish(.stored(stored))
      case .conflict, .taken: continue
      }
    }
  }

  /// Sets the deletionTimestamp, the grace period and the finalizers of the propagation policy.
  private func mark(
    _ object: inout Value, of resource: ResourceDefinition, _ deletion: DeleteOptions
  ) {
    let now = self.now()
    let grace = resource.isPod ? Self.podGrace(object, deletion.gracePeriodSeconds) : 0
    // During a grace period, only a request that shortens it has any effect.
    if let pending = object["metadata"]["deletionGracePeriodSeconds"].integer, pending > 0, resource.isPod,
      !object["metadata"]["deletionTimestamp"].isNull, deletion.gracePeriodSeconds == nil || grace >= pending
    {
      return
    }
    var finalizers = object["metadata"]["finalizers"].strings
    let own = ["orphan", "foregroundDeletion"]
    // The garbage collector ignores the dependents of Events, so a propagation finalizer would never be removed.
    let propagation: DeleteOptions.Propagation? =
      resource.storagePrefix == "events"
      ? .background : deletion.propagation ?? DeleteOptions.defaultPropagation(of: resource, finalizers: finalizers)
    if let propagation {
      finalizers.removeAll { own.contains($0) }
      if propagation == .orphan { finalizers.append("orphan") }
      if propagation == .foreground { finalizers.append("foregroundDeletion") }
      if Set(finalizers) != Set(object["metadata"]["finalizers"].strings) {
        object["metadata"]["finalizers"] = finalizers.isEmpty ? .null : Value(finalizers)
      }
    }
    let generation: Value = object["metadata"]["generation"]
    let isMarked = !object["metadata"]["deletionTimestamp"].isNull
    if !isMarked || deletion.gracePeriodSeconds != nil { object.scheduleDeletion(graceSeconds: grace, now: now) }
    if !isMarked {
      if resource.groupResource == GroupResource(group: "", resource: "namespaces") {
        object["status"]["phase"] = "Terminating"
        object["metadata"].remove("deletionGracePeriodSeconds")
      }
      if resource.kind.kind == "CustomResourceDefinition", resource.kind.group == "apiextensions.k8s.io" {
        // Kubernetes marks a definition by its own rule, which sets no grace period and counts no generation.
        object["metadata"]["generation"] = generation
        object["metadata"].remove("deletionGracePeriodSeconds")
        if !finalizers.contains(CustomResourceDefinitionStrategy.finalizer) {
          object["metadata"]["finalizers"].append(Value(CustomResourceDefinitionStrategy.finalizer))
        }
        object.setCondition(
          "Terminating", status: "True", reason: "InstanceDeletionPending",
          message: "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon", now: now)
      }
    }
  }

  /// A pod's grace period in seconds. It is zero for a pod that is unscheduled or has finished.
  private static func podGrace(_ pod: Value, _ requested: Int64?) -> Int64 {
    let phase = pod["status"]["phase"].string ?? ""
    if (pod["spec"]["nodeName"].string ?? "").isEmpty { return 0 }
    if phase == "Succeeded" || phase == "Failed" { return 0 }
    let grace = requested ?? pod["spec"]["terminationGracePeriodSeconds"].integer ?? 30
    // A negative period counts as 1 second. The upper bound keeps time arithmetic from overflowing.
    return grace < 0 ? 1 : min(grace, 10 * 365 * 86_400)
  }
}
