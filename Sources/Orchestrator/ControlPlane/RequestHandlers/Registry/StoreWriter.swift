import EtcdTransport
import KubeAPI
import KubeSchema
import Primitives

/// The end of every write: one compare-and-swap of the object's key, in one transaction with its companion keys
/// (cluster IPs, node ports, quotas).
///
/// A swap whose answer is lost is sent again. If it fails then, the first attempt may be the reason, so the failure is
/// no conflict: callers would run the request a second time. The writer looks for proof instead, and answers 500 without it.
///
/// | write | proof that the request has had its effect |
/// |---|---|
/// | creation | the new UID in the key's history, once `CreationEpoch` has cancelled the attempt |
/// | idempotent update | the same bytes at the key |
/// | other updates | none: two clients that increment a counter write the same bytes |
/// | deletion | the object is gone |
final class StoreWriter: Sendable {
  enum Limits {
    /// Bytes of one object, as stored.
    static let objectBytes = 1_500_000
    /// How often one swap is sent.
    static let attempts: Int = 3
  }

  enum Outcome {
    case done(StoredObject)
    /// The object's key is not at the expected revision.
    case conflict
    /// The conditions on these companion keys failed. Empty where a guarded prefix was written.
    case taken([[UInt8]])
  }

  private let scheme: @Sendable () -> Scheme
  private let store: EncryptedStore
  private let cache: WatchCache
  private let converter: ObjectConverter
  private let eventLeases: EventLeases
  private let epochs: CreationEpoch

  init(
    scheme: @escaping @Sendable () -> Scheme, store: EncryptedStore, cache: WatchCache, converter: ObjectConverter
  ) {
    self.scheme = scheme
    self.store = store
    self.cache = cache
    self.converter = converter
    eventLeases = EventLeases(store: store)
    epochs = CreationEpoch(store: store)
  }

  /// Whether an object is stored with another key than the one that encrypts now. For a migration, a record that
  /// kube-apiserver wrote is stale too.
  func isStale(_ object: StoredObject, _ options: WriteOptions) async throws(StatusError) -> Bool {
    try await storing { () throws(StoreError) in
      if options.isMigration { return try await store.needsMigration(object.key) }
      return try await store.isStale(object.key)
    }
  }

  /// Writes an object if its key is at the expected revision.
  ///
  /// - Parameter replaced: the object that an update replaces. Only a custom resource's stored form shows whether an
  ///   update changes it. If it doesn't, nothing is written, and the outcome has `replaced.original`.
  func put(
    _ object: Value, of resource: ResourceDefinition, key: String, expected: Revision,
    _ options: WriteOptions, companions: [StoreSwap.Companion] = [], replacing replaced: StoredObject? = nil
  ) async throws(StatusError) -> Outcome {
    let form = try await converter.stored(object, of: resource, replacing: replaced).storedForm
    let definition: [WriteFence] = WriteFence.storageVersion(of: resource, scheme)
    if resource.structure != nil, let original: StoredObject = replaced?.original, companions.isEmpty,
      original.value.storedForm == form, try await !isStale(original, options)
    {
      // A server that doesn't know the new storage version yet must not report the object as migrated.
      for fence in definition where options.isMigration {
        _ = try await storing { () throws(StoreError) in try await fence.check(cache, mayBeOld: false) }
      }
      return .done(original)
    }
    // managedFields nest deeper than the object, so a body just within the limit may exceed it now.
    guard let bytes = form.json(nestedAtMost: Value.Limits.objectDepth) else { throw .badRequest("exceeded max depth") }
    let record: [UInt8] = try Self.record(of: form, json: bytes)
    func stored(_ revision: Revision) throws(StatusError) -> Outcome {
      // The watch event for this write may have arrived before the store's response.
      if !options.isDryRun, let object = cache.told(of: key, at: revision) { return .done(object) }
      let object = try self.object(
        written: form, as: bytes, key: key, at: revision, of: resource, packer: options.isDryRun ? nil : cache.packer)
      if !options.isDryRun {
        cache.recentValues.keep(form, of: object)
        cache.anticipate(object)
      }
      return .done(object)
    }
    if options.isDryRun {
      if expected == .zero {
        let found = try await storing { () throws(StoreError) in try await store.get(key).record }
        if found != nil { return .conflict }
      }
      let taken = try await takenClaims(companions)
      if !taken.isEmpty { return .taken(taken) }
      return try stored(expected)
    }
    cache.expect(form, as: bytes, at: key)
    defer { cache.conclude(key) }
    let expires = resource.storagePrefix == "events"
    let start: Revision? = expected == .zero ? cache.revision : nil
    let fences: [WriteFence] =
      WriteFence.leadership + definition + (expected == .zero ? WriteFence.namespace(of: form, resource) : [])
    var lostAnswer: StoreError?
    var attempts = 0
    while true {
      attempts += 1
      let lease: LeaseID
      do throws(StoreError) { lease = expires ? try await eventLeases.lease() : .none } catch {
        throw lostAnswer.map(StatusError.unknownOutcome) ?? StatusError(error)
      }
      let epoch: Revision = epochs.current
      var companions: [StoreSwap.Companion] = companions
      if expected == .zero { companions.append(.unchanged(key: CreationEpoch.key, expected: epoch)) }
      var outcome: StoreSwapOutcome?
      do throws(StoreError) {
        outcome = try await WriteFence.swap(
          StoreSwap(
            key: Array(key.utf8), expected: expected, change: .put(value: record, lease: lease),
            companions: companions), behind: fences, in: cache)
      } catch {
        if error.code == .leaseNotFound { eventLeases.reset() }
        if error.code == .unknownOutcome { lostAnswer = error }
        let mayRetry = error.code == .unknownOutcome || error.code == .leaseNotFound
        guard mayRetry, attempts < Limits.attempts else {
          throw lostAnswer.map(StatusError.unknownOutcome) ?? StatusError(error)
        }
        if error.code == .unknownOutcome, expected == .zero, await !epochs.end(epoch) { throw .unknownOutcome(error) }
      }
      if case .taken(let keys)? = outcome, keys.contains(CreationEpoch.key) {
        guard attempts < WritePipeline.Limits.attempts, await epochs.end(epoch) else {
          throw .serviceUnavailable("responses from the store keep getting lost")
        }
        continue
      }
      switch (outcome, lostAnswer) {
      case (.done(let revision)?, _):
        anticipate(companions, at: revision)
        return try stored(revision)
      case (.conflict?, nil): return .conflict
      case (.taken(let keys)?, nil): return .taken(keys)
      case (nil, nil): continue
      case (.conflict(let current?)?, _?) where options.isIdempotent && current.value == bytes:
        return try stored(current.modRevision)
      case (_, let lostAnswer?):
        // Check the history before a retry too: the retry would bring back an object that was created and deleted
        // meanwhile.
        if let start {
          guard let history = await history(of: resource, after: start) else { throw .unknownOutcome(lostAnswer) }
          let uid: String = AnyObjectView(form).uid
          if let event = history.first(where: { $0.object.key == key && $0.object.uid == uid }) {
            return .done(event.object)
          }
        }
        if outcome != nil { throw .unknownOutcome(lostAnswer) }
      }
    }
  }

  /// The bytes to store. Escapes and base64 make JSON larger than protobuf, by which Kubernetes measures the built-in
  /// kinds. Such an object is stored as kube-apiserver stores it if its JSON doesn't fit; `ForeignRecord` reads it.
  private static func record(of object: Value, json: [UInt8]) throws(StatusError) -> [UInt8] {
    if json.count <= Limits.objectBytes { return json }
    if ForeignRecord.isProtobuf(inKubernetes: object), let form = ProtobufForm(of: object) {
      let record: [UInt8] = form.body(form.message(json: json))
      if record.count <= Limits.objectBytes { return record }
    }
    throw .tooLarge("limit is \(Limits.objectBytes)")
  }

  /// Every change of a resource from a revision until now; nil where the cache doesn't have them all.
  private func history(of resource: ResourceDefinition, after start: Revision) async -> [WatchCache.Event]? {
    guard let now = try? await store.currentRevision(),
      await cache.wait(for: now, atMost: WatchCache.Limits.revisionWait)
    else { return nil }
    return cache.events(below: resource.storageKeyPrefix(), after: start)
  }

  /// Deletes an object's key if it is still at the object's revision.
  func delete(
    _ object: StoredObject, companions: [StoreSwap.Companion]
  ) async throws(StatusError) -> Outcome {
    let swap = StoreSwap(
      key: Array(object.key.utf8), expected: object.revision, change: .delete, companions: companions)
    var attempts = 0
    while true {
      attempts += 1
      do throws(StoreError) {
        switch try await WriteFence.swap(swap, behind: WriteFence.leadership, in: cache) {
        case .done(let revision):
          anticipate(companions, at: revision)
          return .done(StoredObject(object, revision: revision, packs: false))
        // The object is gone, perhaps deleted by an earlier attempt. Reporting a conflict would make the caller delete
        // a new object of the same name.
        case .conflict(nil) where attempts > 1: return .done(object)
        case .conflict(let current?) where attempts > 1 && current.createRevision > object.revision:
          return .done(object)
        case .conflict: return .conflict
        case .taken(let keys): return .taken(keys)
        }
      } catch {
        let isLost: Bool = error.code == .unknownOutcome
        if isLost, attempts < Limits.attempts { continue }
        throw isLost || attempts > 1 ? .unknownOutcome(error) : StatusError(error)
      }
    }
  }

  /// An object that has just been written.
  private func object(
    written value: Value, as bytes: [UInt8], key: String, at revision: Revision,
    of resource: ResourceDefinition, packer: ObjectPacker?
  ) throws(StatusError) -> StoredObject {
    guard
      let object = StoredObject(
        key: key, record: StoreRecordView(value: bytes, revision: revision), value: value, packer: packer,
        fields: { scheme().storage.fields(of: $0, prefix: resource.storageKeyPrefix()) })
    else { throw .internalError("the object \(key) has no metadata") }
    return object
  }

  /// The keys that a dry run would claim and that exist.
  private func takenClaims(
    _ companions: [StoreSwap.Companion]
  ) async throws(StatusError) -> [[UInt8]] {
    var taken: [[UInt8]] = []
    for case .claim(let key, _) in companions {
      let page = try await storing { () throws(StoreError) in
        try await store.read(StoreQuery(.key(key)))
      }
      if !page.records.isEmpty { taken.append(key) }
    }
    return taken
  }

  /// Puts the companion values that a write replaced into the cache, so that the next write sees them before the watch
  /// delivers them.
  private func anticipate(_ companions: [StoreSwap.Companion], at revision: Revision) {
    for case .replace(let key, _, let value) in companions {
      if let object = StoredObject.unindexed(key: key, value: value, at: revision) { cache.anticipate(object) }
    }
  }
}

extension StoredObject {
  /// An object without selectable fields; nil where the bytes are no object.
  static func unindexed(key: [UInt8], value: [UInt8], at revision: Revision) -> StoredObject? {
    StoredObject(
      key: String(decoding: key, as: UTF8.self), record: StoreRecordView(value: value, revision: revision),
      fields: { _ in [:] })
  }
}
