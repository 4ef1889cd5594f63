import EtcdTransport
import KubeAPI
import KubeKinds
import KubeSchema
import Primitives

/// Takes an object through the steps of a write (`WriteStep`) and stores it. Clients and the server itself write here.
///
///     handler ─▶ create, update ─▶ AdmissionChain ─▶ ResourceQuotaAdmission ─▶ StoreWriter ─▶ store
///
/// Every write ends in a compare-and-swap at the revision that the object was read at, so no write overwrites another.
/// A dry run takes the same way, and `StoreWriter` leaves out the swap.
package final class WritePipeline: Sendable {
  package enum Limits {
    /// The attempts to generate a free name, and of those writes of the server's own that it repeats later anyway.
    /// A client's write that loses against others has a `RetryBudget` instead.
    package static let attempts = 10
  }

  /// How one pass through the steps and the store ended.
  private enum Outcome {
    case written(WriteResult)
    /// The key exists already, or the replaced object has changed.
    case conflict
    /// Another CustomResourceDefinition was written meanwhile, and the cache has it now. Or another Service took a node
    /// port while this one claimed many.
    case definitionsChanged
  }

  private enum Creation {
    case stored(StoredObject)
    case exists(name: String)
  }

  let queue: WriteQueue = WriteQueue()
  private let admission: AdmissionChain
  private let quotas: ResourceQuotaAdmission
  private let reader: ObjectReader
  private let writer: StoreWriter
  private let now: @Sendable () -> Timestamp

  init(
    admission: AdmissionChain, quotas: ResourceQuotaAdmission, reader: ObjectReader, writer: StoreWriter,
    now: @escaping @Sendable () -> Timestamp
  ) {
    self.admission = admission
    self.quotas = quotas
    self.reader = reader
    self.writer = writer
    self.now = now
  }

  // MARK: Writes

  /// Creates an object.
  ///
  /// - Parameter isRecorded: the caller has set the managedFields already.
  package func create(
    _ value: Value, of resource: ResourceDefinition, namespace: String, _ options: WriteOptions,
    isRecorded: Bool = false
  ) async throws(StatusError) -> StoredObject {
    switch try await creation(value, of: resource, namespace: namespace, options, isRecorded: isRecorded) {
    case .stored(let object): return object
    case .exists(let name): throw await alreadyExists(name, of: resource, namespace: namespace)
    }
  }

  /// Creates the object that an update or an apply has not found.
  ///
  /// - Returns: nil where another write has created it first.
  func createIfAbsent(
    _ value: Value, _ call: ResourceCall, _ options: WriteOptions, isRecorded: Bool = false
  ) async throws(StatusError) -> WriteResult? {
    var value: Value = value
    // As in Kubernetes, a resourceVersion is a precondition only for an object that exists.
    value["metadata"]["resourceVersion"] = .null
    switch try await creation(value, of: call.resource, namespace: call.namespace, options, isRecorded: isRecorded) {
    case .stored(let object): return .stored(object)
    case .exists: return nil
    }
  }

  private func creation(
    _ value: Value, of resource: ResourceDefinition, namespace: String, _ options: WriteOptions, isRecorded: Bool
  ) async throws(StatusError) -> Creation {
    if resource.isNamespaced && namespace.isEmpty {
      throw .badRequest("an empty namespace may not be set during creation")
    }
    let now = now()
    let write = WriteRequest(
      resource: resource, namespace: namespace, replaced: nil, subresource: "",
      fields: isRecorded ? nil : fieldManager(of: resource, "", options, now), options: options, now: now)
    var attempts = 0
    var budget: RetryBudget = RetryBudget()
    while true {
      var state = WriteState(object: value)
      switch try await run(write, &state) {
      case .written(let result): return .stored(result.object)
      case .conflict:
        attempts += 1
        let isNameGenerated = value["metadata"]["name"].isEmpty && !value["metadata"]["generateName"].isEmpty
        if isNameGenerated, attempts < Limits.attempts { continue }
        return .exists(name: Self.name(write, state))
      case .definitionsChanged: try await budget.spend()
      }
    }
  }

  /// Replaces an object. An update that takes the last finalizer from a deleted object removes it.
  ///
  /// - Parameter isRecorded: the caller has set the managedFields already.
  /// - Returns: nil where another write came first. The caller reads the object again.
  package func update(
    _ old: StoredObject, to value: Value, of resource: ResourceDefinition, subresource: String,
    isRecorded: Bool = false, _ options: WriteOptions
  ) async throws(StatusError) -> WriteResult? {
    let uid = value["metadata"]["uid"].string ?? ""
    if !uid.isEmpty && uid != old.uid {
      // Controllers patch with a UID, and take this error to mean that the object was recreated.
      throw .invalid(
        resource.kind, name: old.name, [.invalid(FieldPath("metadata.uid"), Value(uid), "field is immutable")])
    }
    let now = now()
    let write = WriteRequest(
      resource: resource, namespace: old.namespace, replaced: old, subresource: subresource,
      fields: isRecorded ? nil : fieldManager(of: resource, subresource, options, now), options: options, now: now)
    var state = WriteState(object: value, old: resource.storage.served(old.value))
    guard case .written(let result) = try await run(write, &state) else { return nil }
    return result
  }

  /// Removes an object from the store, and frees its quota, cluster IPs and node ports. It runs no admission.
  ///
  /// - Returns: the object at the deletion's revision; nil where another write came first.
  package func remove(
    _ object: StoredObject, of resource: ResourceDefinition, _ options: WriteOptions
  ) async throws(StatusError) -> StoredObject? {
    if options.isDryRun { return object }
    let releases = ServiceAllocation.concerns(resource) ? ServiceAllocation.releases(of: object.value) : []
    let outcome = try await quotas.enforce(.deletion(object), of: resource, name: object.name, in: object.namespace) {
      (usage) async throws(StatusError) in try await writer.delete(object, companions: releases + usage)
    }
    guard case .done(let removed) = outcome else { return nil }
    if ServiceAllocation.concerns(resource) { await removeEndpoints(of: removed) }
    return removed
  }

  /// Endpoints have no owner reference, so they go here, even while no controller runs. The endpoints controller
  /// deletes those that remain: after a failure, or because they have finalizers.
  private func removeEndpoints(of service: StoredObject) async {
    guard let resource = reader.scheme().resource(GroupResource(group: "", resource: "endpoints")),
      let endpoints: StoredObject = try? await reader.stored(
        at: resource.storageKey(namespace: service.namespace, name: service.name), of: resource),
      endpoints.revision < service.revision, AnyObjectView(endpoints.value).finalizers.isEmpty
    else { return }
    _ = try? await remove(endpoints, of: resource, WriteOptions())
  }

  /// Updates the object that a request names, and retries whenever another write came first. The writers of a
  /// contended object take turns (`WriteQueue`).
  ///
  /// The first attempt starts from the cached object and saves a read: if the cache lags, the swap fails and nothing is
  /// lost. But a stale object may also cause a refusal or a no-op, so these are repeated with the store's object.
  ///
  /// Three cases read the store at once. A dry run has no swap that would notice a stale object. A Service would
  /// allocate in vain, and webhooks would be called in vain.
  ///
  /// - Parameters:
  ///   - body: one attempt; nil where another write came first.
  ///   - ifAbsent: one attempt where the store has no such object; nil where another write came first.
  /// - Throws: what an attempt throws for the newest object, and 504 (`RetryBudget`).
  func retryOnConflict(
    _ call: ResourceCall, _ options: WriteOptions,
    _ body: (StoredObject) async throws(StatusError) -> WriteResult?,
    ifAbsent: () async throws(StatusError) -> WriteResult?
  ) async throws(StatusError) -> WriteResult {
    let key: String = call.key
    let hasWebhooks: Bool =
      admission.dynamicAdmission.hasWebhooks(for: .update, of: call.resource, subresource: call.info.subresource)
    let readsStore: Bool = options.isDryRun || hasWebhooks || ServiceAllocation.concerns(call.resource)
    var attempts: WriteAttempts = WriteAttempts(
      queue, key: key, callsWebhooks: hasWebhooks || call.resource.storage.webhook != nil, isDryRun: options.isDryRun)
    defer { attempts.end() }
    while true {
      try await attempts.begin()
      if !readsStore, attempts.mayGuess,
        let cached = attempts.latest ?? reader.cache.get(key: key, prefix: call.resource.storageKeyPrefix())
      {
        do throws(StatusError) {
          let old = try await reader.converter.served(cached, as: call.resource)
          // Parses the object once for all steps.
          _ = reader.cache.readValues.value(of: old)
          switch try await body(old) {
          case .unchanged?: break
          case nil: continue
          case let written?: return attempts.finish(written)
          }
        } catch  where error.code < 500 {
          // The cached object may be stale, so retry below with the object from the store.
        }
      }
      if let old = try await reader.current(call) {
        _ = reader.cache.readValues.value(of: old)
        if let written = try await body(old) { return attempts.finish(written) }
      } else if let written = try await ifAbsent() {
        return attempts.finish(written)
      }
    }
  }

  /// Updates an object that must exist.
  func retryOnConflict(
    _ call: ResourceCall, _ options: WriteOptions, _ body: (StoredObject) async throws(StatusError) -> WriteResult?
  ) async throws(StatusError) -> WriteResult {
    try await retryOnConflict(call, options, body, ifAbsent: { () async throws(StatusError) in throw call.notFound })
  }

  private func alreadyExists(_ name: String, of resource: ResourceDefinition, namespace: String) async -> StatusError {
    var error = StatusError.alreadyExists(resource.groupResource, name: name)
    let key = resource.storageKey(namespace: namespace, name: name)
    // Clients match "object is being deleted" to learn that a later retry can succeed.
    if let other = try? await reader.stored(at: key, of: resource),
      !other.value["metadata"]["deletionTimestamp"].isNull
    {
      error.message = "object is being deleted: " + error.message
    }
    return error
  }

  private func fieldManager(
    of resource: ResourceDefinition, _ subresource: String, _ options: WriteOptions, _ now: Timestamp
  ) -> FieldManager? {
    if options.fieldManager.isEmpty { return nil }
    return FieldManager(of: resource, subresource: subresource, manager: options.fieldManager, reader: reader, now: now)
  }

  // MARK: The one way to the store

  private func run(_ write: WriteRequest, _ state: inout WriteState) async throws(StatusError) -> Outcome {
    var steps: ArraySlice<WriteStep> = WriteStep.all
    var budget: RetryBudget = RetryBudget()
    while true {
      try await admission.run(steps, write, &state)
      if let replaced = write.replaced {
        if state.isNoOp { return try await refresh(replaced, as: state.object, write) }
        if state.object.isDeletionComplete { return try await finishDeletion(of: replaced, as: state.object, write) }
      }
      // Locked after admission: a slow webhook must not hold up all other definitions.
      let isNaming = state.naming != nil
      if isNaming { await admission.naming.lock() }
      defer { if isNaming { admission.naming.unlock() } }
      switch try await store(write, &state) {
      case .done(let stored):
        if stored === write.replaced?.original { return .written(.unchanged(stored)) }
        if write.isCreate ? Self.configuresServer(write.resource) : isNaming {
          _ = await reader.cache.wait(for: stored.revision, atMost: WatchCache.Limits.revisionWait)
        }
        return .written(.stored(stored))
      case .conflict: return .conflict
      case .taken(let keys) where keys.isEmpty:
        try await reader.syncCache()
        return .definitionsChanged
      case .taken(let keys):
        try await budget.spend()
        try await admission.allocator.noteCollision(
          keys, name: Self.name(write, state), of: write.resource, &state.allocation)
        steps = WriteStep.fromServiceAllocation
      }
    }
  }

  /// Stores the object in one transaction with the keys that it claims and the quotas that it changes.
  private func store(
    _ write: WriteRequest, _ state: inout WriteState
  ) async throws(StatusError) -> StoreWriter.Outcome {
    var claims: [StoreSwap.Companion] =
      ServiceAllocation.concerns(write.resource) ? ServiceAllocation.companions(of: state.object, from: state.old) : []
    if let decision = state.naming { claims.append(admission.naming.confirm(decision, of: &state.object)) }
    let object = state.object
    // Kubernetes rejects a create with a resourceVersion in its storage layer: after admission, and not in a dry run.
    let isRefused = state.createsWithRevision && !write.options.isDryRun
    let name = Self.name(write, state)
    let key = write.replaced?.key ?? write.resource.storageKey(namespace: write.namespace, name: name)
    let counted: ResourceQuotaAdmission.CountedWrite =
      write.isCreate ? .creation(object) : .update(from: state.old, to: object, isReport: write.subresource == "status")
    return try await quotas.enforce(counted, of: write.resource, name: name, in: write.namespace) {
      (usage) async throws(StatusError) in
      if isRefused {
        throw StatusError(
          code: 500, reason: .unknown, message: "resourceVersion should not be set on objects to be created")
      }
      let expected: Revision = write.replaced?.revision ?? .zero
      do throws(StatusError) {
        return try await writer.put(
          object, of: write.resource, key: key, expected: expected, write.options, companions: claims + usage,
          replacing: write.replaced)
      } catch  where error.code == 413 && write.fields != nil && !object["metadata"]["managedFields"].isEmpty {
        // As in Kubernetes, the server's own bookkeeping must not make an object too large. Only an apply needs it.
        var bare: Value = object
        bare["metadata"].remove("managedFields")
        return try await writer.put(
          bare, of: write.resource, key: key, expected: expected, write.options, companions: claims + usage,
          replacing: write.replaced)
      }
    }
  }

  /// Handles a no-op update. It writes nothing unless the object is stored with an old encryption key: rewriting such
  /// objects is how keys are rotated. A custom resource is also rewritten if today's definition stores it otherwise,
  /// which is how objects move to a new storage version.
  private func refresh(
    _ replaced: StoredObject, as object: Value, _ write: WriteRequest
  ) async throws(StatusError) -> Outcome {
    if write.resource.structure == nil {
      guard !write.options.isDryRun, try await writer.isStale(replaced, write.options) else {
        return .written(.unchanged(replaced))
      }
    }
    let outcome = try await writer.put(
      object, of: write.resource, key: replaced.key, expected: replaced.revision, write.options, replacing: replaced)
    guard case .done(let stored) = outcome else { return .conflict }
    return .written(stored === replaced.original ? .unchanged(stored) : .stored(stored))
  }

  private func finishDeletion(
    of replaced: StoredObject, as object: Value, _ write: WriteRequest
  ) async throws(StatusError) -> Outcome {
    guard let removed = try await remove(replaced, of: write.resource, write.options) else { return .conflict }
    // Respond with the updated object. A client that saw its finalizer in the response would think it was still set.
    let isCustom: Bool = write.resource.structure != nil
    var last = isCustom ? object : write.resource.storage.stored(object)
    last["metadata"]["resourceVersion"] = Value(String(removed.revision.rawValue))
    return .written(.deleted(StoredObject(removed, as: last, isServed: isCustom)))
  }

  private static func name(_ write: WriteRequest, _ state: WriteState) -> String {
    write.replaced?.name ?? state.object["metadata"]["name"].string ?? ""
  }

  /// Whether the server reads such objects from its cache to handle other requests: definitions, webhook
  /// configurations, policies, ServiceCIDRs, quotas and limit ranges. The client's next request must find the new object
  /// there.
  private static func configuresServer(_ resource: ResourceDefinition) -> Bool {
    resource.kind.group == "apiextensions.k8s.io" || resource.kind.group == ResourceDefinition.webhookGroup
      || resource.plural == "servicecidrs" || resource.plural == "resourcequotas" || resource.plural == "limitranges"
  }
}
