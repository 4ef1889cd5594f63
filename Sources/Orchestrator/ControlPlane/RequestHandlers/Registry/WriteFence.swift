import EtcdTransport
import KubeAPI
import KubeClient
import KubeSchema
import Primitives

/// A condition on another object that must still hold when the store applies a write.
///
/// Admission reads a cache, and a write can be delayed for any time after it. So the write's transaction compares the
/// revision of the object that was judged.
struct WriteFence: Sendable {
  /// How often the other object may change before the write gives up. A line of writers at that object pauses
  /// several times within so many attempts (`WriteQueue`).
  private static let attempts: Int = 200
  /// A store that takes seconds for a write loses every race against a Lease's renewals. After this many, the write
  /// goes on with the Lease just read: otherwise a slow disk would stop all controllers.
  private static let leaseAttempts: Int = 3

  /// The leader term in the current request's header.
  @TaskLocal static var term: LeaderTerm?

  private let prefix: String
  private let name: String
  private let isLease: Bool
  /// Returns an error if the other object forbids the write. The argument is nil if that object doesn't exist.
  private let refusal: @Sendable (Value?) -> StatusError?
  /// Whether the cached object is known to allow the write. That saves parsing it.
  private var cacheAllows: @Sendable () -> Bool = { false }

  private init(prefix: String, name: String, isLease: Bool, refusal: @escaping @Sendable (Value?) -> StatusError?) {
    (self.prefix, self.name, self.isLease) = (prefix, name, isLease)
    self.refusal = refusal
  }

  /// The request's sender still leads.
  static var leadership: [WriteFence] {
    guard let term else { return [] }
    let fence = WriteFence(prefix: "/registry/leases/", name: "\(term.lease)", isLease: true) { lease in
      if lease.map(LeaderTerm.init(of:)) == term { return nil }
      return StatusError(code: 412, reason: .unknown, message: "the sender no longer holds the Lease \(term.lease)")
    }
    return [fence]
  }

  /// A new object's namespace exists, and is not terminating.
  static func namespace(of object: Value, _ resource: ResourceDefinition) -> [WriteFence] {
    let name: String = AnyObjectView(object).namespace
    guard resource.isNamespaced, !Admission.lastingNamespaces.contains(name) else { return [] }
    let fence = WriteFence(prefix: "/registry/namespaces/", name: name, isLease: false) {
      Admission.refusal(toCreate: object, of: resource, in: $0, named: name)
    }
    return [fence]
  }

  /// A custom resource is written in its definition's storage version, once the definition has had a migration.
  /// Otherwise a server whose cache lags could store an object in a version that has left `storedVersions`.
  static func storageVersion(of resource: ResourceDefinition, _ scheme: @escaping @Sendable () -> Scheme)
    -> [WriteFence]
  {
    guard resource.storage.versions != nil else { return [] }
    let version: String = resource.storage.kind.version
    var fence = WriteFence(prefix: SchemeSource.definitions, name: "\(resource.groupResource)", isLease: false) {
      guard let definition: CustomResourceDefinitionView = $0.map(CustomResourceDefinitionView.init),
        definition.storageVersion != version, definition.condition(MigrationView.definitionCondition) != nil
      else { return nil }
      return .tooManyRequests("the storage version of \(definition.name) has just changed", retryAfterSeconds: 1)
    }
    fence.cacheAllows = { scheme().resource(resource.groupResource)?.storage.kind.version == version }
    return [fence]
  }

  /// - Throws: `refused` where a fence doesn't hold, with the client's Status as the cause.
  static func swap(
    _ swap: StoreSwap, behind fences: [WriteFence], in cache: WatchCache
  ) async throws(StoreError) -> StoreSwapOutcome {
    for attempt in 1...attempts {
      var fenced: StoreSwap = swap
      var keys: [[UInt8]] = []
      for fence in fences {
        let key: [UInt8] = Array((fence.prefix + fence.name).utf8)
        let revision: Revision = try await fence.check(cache, mayBeOld: attempt == 1)
        if fence.isLease, attempt > leaseAttempts { continue }
        keys.append(key)
        fenced.companions.append(.unchanged(key: key, expected: revision))
      }
      let outcome: StoreSwapOutcome = try await cache.store.swap(fenced)
      guard case .taken(let changed) = outcome, changed.contains(where: keys.contains) else { return outcome }
    }
    throw refused(.tooManyRequests("the object's namespace keeps changing", retryAfterSeconds: 1))
  }

  /// Returns the revision of the object that allows the write.
  func check(_ cache: WatchCache, mayBeOld: Bool) async throws(StoreError) -> Revision {
    if mayBeOld, let cached: StoredObject = cache.get(key: prefix + name, prefix: prefix) {
      if cacheAllows() { return cached.revision }
      let newest: StoredObject = cache.newest(cached)
      if refusal(cache.readValues.value(of: newest)) == nil { return newest.revision }
    }
    let record: StoreRecord? = try await cache.store.get(prefix + name).record
    let object: Value? = record.flatMap { try? Value(json: $0.value) }
    if let record, record.decryptionFailure != nil || object?.object == nil {
      throw Self.refused(.internalError(record.decryptionFailure ?? "the stored object \(prefix)\(name) can't be read"))
    }
    if let status = refusal(object) { throw Self.refused(status) }
    return record?.modRevision ?? .zero
  }

  private static func refused(_ status: StatusError) -> StoreError {
    StoreError(.refused, status.message).caused(by: status)
  }
}
