import EtcdTransport
import KubeAPI
import KubeKinds
import KubeSchema
import Primitives

/// Reads single objects from the store or from the watch cache. `ObjectLister` reads lists.
package final class ObjectReader: Sendable {
  /// The resources that are served at this moment, custom ones included.
  package let scheme: @Sendable () -> Scheme
  package let store: any ObjectStore
  package let cache: WatchCache
  package let revisions: RevisionReader
  let converter: ObjectConverter
  let revocations: WorkerRevocations

  init(
    scheme: @escaping @Sendable () -> Scheme, store: any ObjectStore, cache: WatchCache, converter: ObjectConverter
  ) {
    self.scheme = scheme
    self.store = store
    self.cache = cache
    self.converter = converter
    revisions = RevisionReader(store: store)
    revocations = WorkerRevocations(cache)
  }

  // MARK: From the store

  package func object(
    _ record: StoreRecord, of resource: ResourceDefinition
  ) throws(StatusError) -> StoredObject {
    let key = String(decoding: record.key, as: UTF8.self)
    let failure: String? = record.decryptionFailure
    guard failure == nil,
      let object = StoredObject(
        key: key, record: StoreRecordView(value: record.value, revision: record.modRevision),
        fields: { scheme().storage.fields(of: $0, prefix: resource.storageKeyPrefix()) })
    else {
      let why: String = failure ?? WatchCache.malformation(at: key)
      guard cache.reportsMalformed else { throw .internalError(why) }
      throw .internalError(StatusError.corruption(at: key, why, isUndecryptable: failure != nil))
    }
    return object
  }

  /// The object at a key as the store has it now, in its storage version.
  package func stored(at key: String, of resource: ResourceDefinition) async throws(StatusError) -> StoredObject? {
    let record = try await storing { () throws(StoreError) in try await store.get(key).record }
    guard let record else { return nil }
    let view = StoreRecordView(value: record.value, revision: record.modRevision)
    // Comparing costs a twentieth of parsing.
    if let cached = cache.get(key: key, prefix: resource.storageKeyPrefix()), cached.isMade(of: view) { return cached }
    return try object(record, of: resource)
  }

  /// The object that a request names as the store has it now, in the request's version.
  func current(_ call: ResourceCall) async throws(StatusError) -> StoredObject? {
    guard let object = try await stored(at: call.key, of: call.resource) else { return nil }
    if call.resource.structure != nil { try await checkStranded([object], call) }
    return try await converter.served(object, as: call.resource)
  }

  // MARK: From the cache

  /// An object that a request refers to. On a cache miss this asks the store: the object may be only a moment old.
  package func find(
    _ group: String, _ plural: String, _ namespace: String, _ name: String
  ) async throws(StatusError) -> Value? {
    guard let definition = scheme().resource(GroupResource(group: group, resource: plural)) else { return nil }
    let key = definition.storageKey(namespace: namespace, name: name)
    if let object = cache.get(key: key, prefix: definition.storageKeyPrefix()) {
      return definition.read(cache.readValues.value(of: object))
    }
    let found = try await storing { () throws(StoreError) in try await store.get(key).record }
    guard let record = found else { return nil }
    return definition.read(try record.parsed())
  }

  package static let nodePrefix: String =
    Scheme.builtIn.resource(GroupResource(group: "", resource: "nodes"))?.storageKeyPrefix() ?? ""

  package func node(named name: String) -> Value? {
    cache.get(key: Self.nodePrefix + name, prefix: Self.nodePrefix)?.value
  }

  /// Waits until the cache is filled and has reached a revision.
  package func waitForCache(_ revision: Revision) async throws(StatusError) {
    guard await cache.wait(for: revision, atMost: WatchCache.Limits.revisionWait) else {
      guard cache.isReady else { throw .serviceUnavailable("the server is starting") }
      throw .resourceVersionTooLarge(
        UInt64(clamping: revision.rawValue), current: UInt64(clamping: cache.revision.rawValue))
    }
  }

  /// Waits until the cache has every write that ended before this call.
  package func syncCache() async throws(StatusError) {
    try await waitForCache(storing { () throws(StoreError) in try await revisions.read() })
  }
}

extension StoreRecord {
  /// - Throws: 500 for a record that can't be decrypted or parsed. Admission must not take such an object for absent.
  func parsed() throws(StatusError) -> Value {
    try checkDecrypted()
    do { return try Value(json: value) } catch {
      throw .internalError("the stored object \(String(decoding: key, as: UTF8.self)) can't be read: \(error)")
    }
  }
}
