import EtcdTransport
import KubeAPI
import KubeKinds
import Primitives

/// The end of every write: one compare-and-swap of the object's key, in one transaction with its companion keys
/// (cluster IPs, node ports, quotas).
///
/// A swap has an unknown outcome when the store's leader changes meanwhile. It is then sent again. If the first attempt
/// took place, the second one finds its own value.
final class StoreWriter: Sendable {
  enum Limits {
    /// Bytes of one object, as stored.
    static let objectBytes = 1_500_000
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

  init(
    scheme: @escaping @Sendable () -> Scheme, store: EncryptedStore, cache: WatchCache, converter: ObjectConverter
  ) {
    self.scheme = scheme
    self.store = store
    self.cache = cache
    self.converter = converter
    eventLeases = EventLeases(store: store)
  }

  /// Whether an object is stored with another key than the one that encrypts now.
  func isStale(_ object: StoredObject) async throws(StatusError) -> Bool {
    try await storing { () throws(StoreError) in try await store.isStale(object.key) }
  }

  /// Writes an object if its key is at the expected revision.
  func put(
    _ object: Value, of resource: ResourceDefinition, key: String, expected: Revision,
    _ options: WriteOptions, companions: [StoreSwap.Companion] = []
  ) async throws(StatusError) -> Outcome {
    let form = try await converter.stored(resource.storage.stored(object), of: resource).storedForm
    // managedFields nest deeper than the object, so a body just within the limit may exceed it now.
    guard let bytes = form.json(nestedAtMost: Value.Limits.objectDepth) else { throw .badRequest("exceeded max depth") }
    guard bytes.count <= Limits.objectBytes else {
      throw .tooLarge("limit is \(Limits.objectBytes)")
    }
    func stored(_ revision: Revision) throws(StatusError) -> Outcome {
      // The watch may have been faster than the answer.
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
    var attempts = 0
    while true {
      attempts += 1
      let outcome: StoreSwapOutcome
      do throws(StoreError) {
        let lease = expires ? try await eventLeases.lease() : .none
        outcome = try await store.swap(
          StoreSwap(
            key: Array(key.utf8), expected: expected, change: .put(value: bytes, lease: lease),
            companions: companions))
      } catch {
        if error.code == .leaseNotFound { eventLeases.reset() }
        let mayRetry = error.code == .unknownOutcome || error.code == .leaseNotFound
        guard mayRetry, attempts < 3 else { throw StatusError(error) }
        continue
      }
      switch outcome {
      case .done(let revision):
        anticipate(companions, at: revision)
        return try stored(revision)
      case .conflict(let current?) where attempts > 1 && current.value == bytes:
        // An earlier attempt took place after all.
        return try stored(current.modRevision)
      case .conflict: return .conflict
      case .taken(let keys): return .taken(keys)
      }
    }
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
        switch try await store.swap(swap) {
        case .done(let revision):
          anticipate(companions, at: revision)
          return .done(StoredObject(object, revision: revision))
        // An earlier attempt took place after all; where this is the first, somebody else has deleted it.
        case .conflict(nil) where attempts > 1: return .done(object)
        case .conflict: return .conflict
        case .taken(let keys): return .taken(keys)
        }
      } catch {
        guard error.code == .unknownOutcome, attempts < 3 else { throw StatusError(error) }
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

  /// Tells the cache the companions that a write replaced, so that the next write sees them before the watch does.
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
