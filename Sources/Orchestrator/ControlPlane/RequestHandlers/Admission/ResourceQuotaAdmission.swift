import CommonKinds
import EtcdTransport
import KubeAPI
import KubeSchema
import Primitives

/// The admission plugin ResourceQuota. It charges quotas in the transaction of the write itself.
///
/// ## The problem
/// What a namespace uses must never be more than its quotas allow, though many write at once, to several API servers;
/// and it must be known without counting all objects anew.
///
/// ## The design
/// A quota's status says what is used. A write that changes that carries the new status in its own transaction, which
/// fails if the quota isn't what it was decided by: then it is decided anew. So the sum is right at every revision, and
/// nothing needs repair when a server dies.
///
/// Within one server such writes hold a lock for their namespace, since of two that began with the same status one
/// would fail. The next write takes the usage from the last one and doesn't wait for the watch.
///
/// A new quota has no sum yet, nor has one that is to bound something else than before. The first write that asks for
/// more of what it bounds makes the sum from what the cache has. So a quota holds from the start, and not, as in
/// Kubernetes, only once the controllers have counted. Ours do that too, for quotas that nobody writes against.
///
/// ## A worked example
/// A quota allows three pods, and two are there. Two more are to be made, by two servers. Both read "2", both decide
/// that one more may come. The first transaction makes a pod and writes "3". The second one finds the quota changed and
/// does nothing; its server reads "3" and refuses the pod.
///
/// ## What is left out
/// Another server may write before it has heard of a new quota. The controllers count again a little later.
final class ResourceQuotaAdmission: Sendable {
  /// A write of one object.
  enum CountedWrite {
    case creation(Value)
    case update(from: Value, to: Value, isReport: Bool)
    case deletion(StoredObject)

    /// Whether quotas may count differently after it.
    func matters(to resource: GroupResource) -> Bool {
      guard case .update(let old, let new, _) = self else { return QuotaUsage.isCounted(resource) }
      // A ResourceClaim's spec is immutable, but its metadata says which pod has paid for its devices.
      return QuotaUsage.varies(resource)
        || resource == QuotaResources.deviceClaims
          && ExtendedResourceQuota.owner(of: old) != ExtendedResourceQuota.owner(of: new)
    }

    func charge(_ resource: GroupResource, _ extended: ExtendedResourceQuota?) -> QuotaCharge {
      switch self {
      case .creation(let new): QuotaCharge(of: resource, from: .null, to: new, extended: extended)
      case .update(let old, let new, let isReport):
        QuotaCharge(of: resource, from: old, to: new, isReport: isReport, extended: extended)
      case .deletion(let old): QuotaCharge(of: resource, from: old.value, to: .null, extended: extended)
      }
    }
  }

  private static let quotaPrefix = "/registry/resourcequotas/"

  private let reader: ObjectReader
  /// Held by namespace, while a write changes its quotas.
  private let namespaces = KeyedMutex()

  init(reader: ObjectReader) { self.reader = reader }

  /// Carries out a write together with what it changes of its namespace's quotas.
  ///
  /// - Parameter write: one attempt, with companions for its transaction.
  /// - Throws: 403 where a quota doesn't allow it, 504 where quotas kept changing.
  func enforce(
    _ counted: CountedWrite, of resource: ResourceDefinition, name: String, in namespace: String,
    _ write: ([StoreSwap.Companion]) async throws(StatusError) -> StoreWriter.Outcome
  ) async throws(StatusError) -> StoreWriter.Outcome {
    guard resource.isNamespaced, counted.matters(to: resource.groupResource) else { return try await write([]) }
    let known = try await quotas(namespace)
    guard !known.isEmpty else { return try await write([]) }
    let isExtended: Bool =
      resource.groupResource == QuotaResources.deviceClaims
      && known.contains { QuotaView($0).boundsExtendedResources(in: resource.version) }
    // The claim's class, its pod or another claim of that pod may be only a moment old.
    if isExtended { try await reader.syncCache() }
    let charge = counted.charge(resource.groupResource, isExtended ? extendedResources(in: namespace) : nil)
    guard known.contains(where: charge.concerns) else { return try await write([]) }
    // Before the lock: if the cache lags, every waiter would add its wait to those behind it.
    if known.contains(where: charge.needsCount) {
      try await reader.syncCache()
    }
    await namespaces.lock(namespace)
    defer { namespaces.unlock(namespace) }
    var budget: RetryBudget = RetryBudget()
    var isFirst: Bool = true
    while true {
      defer { isFirst = false }
      if !isFirst { try await budget.spend() }
      switch charge.decide(try await complete(quotas(namespace, mayBeOld: isFirst), for: charge)) {
      // Something may have gone that the cache still counts.
      case .refused where isFirst: continue
      case .refused(let why): throw .forbidden(resource.groupResource, name: name, why: why)
      case .granted(let changed):
        let outcome = try await write(Self.companions(changed))
        guard case .taken(let keys) = outcome, keys.contains(where: { $0.starts(with: Self.quotaPrefix.utf8) })
        else { return outcome }
      }
    }
  }

  private static func companions(_ quotas: [Value]) throws(StatusError) -> [StoreSwap.Companion] {
    var companions: [StoreSwap.Companion] = []
    for quota in quotas.map(QuotaView.init) {
      companions.append(
        .replace(
          key: Array((quotaPrefix + quota.key).utf8), expected: try quota.object.givenRevision() ?? .zero,
          value: quota.object.storedForm.json))
    }
    return companions
  }

  // MARK: Usage

  /// - Parameter mayBeOld: the cache's word is enough, or what this server has written since.
  private func quotas(_ namespace: String, mayBeOld: Bool = true) async throws(StatusError) -> [Value] {
    if mayBeOld, reader.cache.isReady {
      return reader.cache.list(prefix: Self.quotaPrefix, namespace: namespace).objects.map {
        reader.cache.readValues.value(of: reader.cache.newest($0))
      }
    }
    let query = StoreQuery(.prefix(Array("\(Self.quotaPrefix)\(namespace)/".utf8)))
    let page = try await storing { () throws(StoreError) in try await reader.store.read(query) }
    for record in page.records { try record.checkDecrypted() }
    return page.records.compactMap { StoredObject.unindexed(key: $0.key, value: $0.value, at: $0.modRevision)?.value }
  }

  /// Counts what there is for those quotas that a write asks for more and that aren't counted yet.
  ///
  /// What was written since a quota has changed it in the store, too, and so ends this attempt.
  private func complete(_ quotas: [Value], for charge: QuotaCharge) async throws(StatusError) -> [Value] {
    var complete = quotas
    for (index, quota) in quotas.enumerated() where charge.needsCount(of: quota) {
      try await reader.waitForCache(quota.givenRevision() ?? .zero)
      complete[index] = count(quota)
    }
    return complete
  }

  private func extendedResources(in namespace: String) -> ExtendedResourceQuota {
    ExtendedResourceQuota(
      classes: reader.cache.values(prefix: "/registry/deviceclasses/"),
      claims: reader.cache.values(prefix: "/registry/resourceclaims/", namespace: namespace)
    ) { [cache = reader.cache] in cache.get(key: "/registry/pods/\(namespace)/\($0)", prefix: "/registry/pods/")?.value
    }
  }

  private func count(_ quota: Value) -> Value {
    let view = QuotaView(quota)
    var used = ResourceAmounts()
    let extended: ExtendedResourceQuota? =
      view.boundsExtendedResources(in: reader.scheme().version) ? extendedResources(in: view.namespace) : nil
    for resource in view.resources.union(extended == nil ? [] : [QuotaResources.deviceClaims]) {
      let prefix = reader.scheme().resource(resource)?.storageKeyPrefix()
      let objects = prefix.map { reader.cache.list(prefix: $0, namespace: view.namespace).objects } ?? []
      used.add(view.usage(of: objects.lazy.map(\.value), resource, extended: extended))
    }
    return view.counted(used)
  }
}
