import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema
import Logging
import Primitives

/// Deletes what has lost its owners.
///
/// Every object may name owners. When the last of them is gone, the object goes too (background
/// deletion, the default). An owner that is deleted with the finalizer `foregroundDeletion` waits for its
/// dependents; one with `orphan` has the references to it removed instead. An owner counts as gone only
/// after the API server itself has said so, and a dependent goes only in the version that was judged: a
/// cache that lags would cost living objects. For the same reason no cache alone says that all dependents are orphaned.
///
/// Users can write any reference. One that can't be looked up keeps its object. Objects that name an owner which was
/// never seen have a queue of their own, so that their look-ups, however many or slow, delay no cascading deletion.
/// Source: Kubernetes, "Garbage Collection".
struct GarbageCollector: Sendable {
  /// Which object, of which type.
  private struct Reference: Hashable, Sendable, CustomStringConvertible {
    var type: ResourceType
    var key: ObjectKey
    var description: String { "\(type.plural) \(key)" }
  }

  static let byOwner = "owner"
  /// kube-apiserver and earlier releases lack some of our kinds. This often the collector looks whether they have come.
  private static let discoveryInterval = Duration.seconds(60)
  /// A kind that can't be listed delays the collection of all others for this long.
  private static let cacheTimeout: Duration = .seconds(30)
  private let client: APIClient
  let kinds: WatchedKinds
  private let reconciler: Reconciler<Reference>
  private let unseenOwners: Reconciler<Reference>
  private let aggregation: Reconciler<String>

  init(_ context: ControllerContext) {
    // What has dependents or is one; each kind that the API server stores, Events apart.
    var seen: Set<String> = []
    let types = Scheme.builtIn.resources
      .filter { $0.verbs.contains("watch") && $0.verbs.contains("delete") }
      .filter { $0.plural != "events" }
      .filter { seen.insert($0.storagePrefix).inserted }
      .map { ResourceType($0.kind, plural: $0.plural, isNamespaced: $0.isNamespaced) }
    let definitions = context.informer(.customResourceDefinitions)
    // A kind that a controller watches anyway is not watched twice. The others get informers of the collector's own,
    // so that no other controller waits for them.
    let shared = context.informers.all
    let informers = types.map { type in
      shared.first { $0.type == type }
        ?? Informer(type, client: context.client, log: context.log)
    }
    let kinds = WatchedKinds(informers)
    self.kinds = kinds
    client = context.client
    self.ownInformers = informers.filter { informer in !shared.contains { $0 === informer } }
    let queue = WorkQueue<Reference>()
    // An owner that waits for its dependents looks again.
    @Sendable func enqueueOwners(of object: AnyObjectView) {
      for owner in object.ownerReferences {
        // Kinds of different groups may share a name: `Service` is one.
        guard let owners = Self.cache(of: owner, kinds.informers) else { continue }
        let namespace = owners.type.isNamespaced ? object.namespace : ""
        queue.add(
          Reference(type: owners.type, key: ObjectKey(namespace: namespace, name: owner.name)))
      }
    }
    let departed = DepartedOwners()
    @Sendable func enqueueDependents(of owner: AnyObjectView, _ type: ResourceType) {
      for informer in kinds.informers {
        for dependent in informer.list(index: Self.byOwner, owner.uid) {
          departed.note(owner.uid, type)
          queue.add(Reference(type: informer.type, key: ObjectKey(dependent)))
        }
      }
    }
    @Sendable func watch(_ informer: Informer) {
      informer.addIndex(Self.byOwner) { AnyObjectView($0).ownerReferences.map(\.uid) }
      let type = informer.type
      informer.addHandler { change in
        let object = AnyObjectView(change.object)
        if case .deleted = change {
          enqueueDependents(of: object, type)
          enqueueOwners(of: object)
          return
        }
        if case .updated(let old, let new) = change {
          if old["metadata"]["ownerReferences"] != new["metadata"]["ownerReferences"] {
            enqueueOwners(of: AnyObjectView(old))
          } else if !object.isBeingDeleted {
            // Judged when it came; should an owner go, that one's deletion tells.
            return
          }
        }
        // Most objects have no owners, or come when these are known.
        if !object.isBeingDeleted,
          object.ownerReferences.allSatisfy({ Self.isKnown($0, of: object, kinds.informers) })
        {
          return
        }
        queue.add(Reference(type: type, key: ObjectKey(change.object)))
      }
    }
    informers.forEach(watch)
    @Sendable func makeInformer(_ type: ResourceType) -> Informer {
      let informer: Informer = Informer(type, client: context.ownClient, log: context.log)
      watch(informer)
      return informer
    }
    definitions.addHandler { change in
      if case .deleted(let definition) = change {
        // Its objects went first, but their informer ends here and may not have heard of it.
        let type = ResourceType(CustomResourceDefinitionView(definition))
        let left = kinds.informers.first { $0.type == type }?.list() ?? []
        for object in left { enqueueDependents(of: AnyObjectView(object), type) }
      }
      kinds.follow(change, makeInformer)
    }
    aggregation = kinds.followAggregatedServers(every: Self.discoveryInterval, context, makeInformer)
    let events = EventRecorder(
      client: context.client, component: "garbage-collector-controller", log: context.log)
    let lookups: WorkQueue<Reference> = WorkQueue()
    reconciler = Reconciler(name: "garbage", queue: queue, workers: 4, log: context.log) { item in
      if Self.hasUnseenOwner(item, kinds.informers, departed) { return lookups.add(item) }
      try await Self.reconcile(item, kinds, departed, queue, context, events)
    }
    unseenOwners = Reconciler(name: "garbage-unseen-owners", queue: lookups, workers: 4, log: context.log) { item in
      try await Self.reconcile(item, kinds, departed, queue, context, events)
    }
  }

  private let ownInformers: [Informer]

  /// The cache of a built-in kind. It stays empty while the API server lacks the kind.
  func informer(_ type: ResourceType) -> Informer {
    guard let informer: Informer = kinds.builtIn.first(where: { $0.type == type }) else {
      preconditionFailure("\(type.plural) is not a built-in kind")
    }
    return informer
  }

  func runInformers() async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await aggregation.run() }
      await group.startGradually(ownInformers) { [client] informer, answered in
        var version: KubernetesVersion = client.servedVersion.current
        while await !client.serves(informer.type) {
          answered()
          if Scheme.builtIn(at: version).resource(for: informer.type.kind) == nil {
            await client.servedVersion.waitForChange(from: version)
          } else {
            try? await Task.pause(for: Self.discoveryInterval)
          }
          if Task.isCancelled { return }
          version = client.servedVersion.current
        }
        await informer.run(answered: answered)
      }
    }
    kinds.stop()
  }

  func run() async {
    // Custom kinds may go at any moment, and are judged by the API server's own word until they are known.
    _ = await within(Self.cacheTimeout) {
      for informer in kinds.builtIn where !informer.isSynced {
        if await client.serves(informer.type) { await informer.waitUntilSynced() }
      }
    }
    async let lookups: Void = unseenOwners.run()
    await reconciler.run()
    await lookups
  }

  /// Whether an object names an owner that no cache holds, and whose deletion wasn't seen either.
  private static func hasUnseenOwner(_ item: Reference, _ informers: [Informer], _ departed: DepartedOwners) -> Bool {
    guard let view = informers.first(where: { $0.type == item.type })?.get(item.key).map(AnyObjectView.init),
      !view.isBeingDeleted
    else { return false }
    return view.ownerReferences.contains {
      departed.resourceType(of: $0.uid) == nil && cached($0, of: view, informers) == nil
    }
  }

  private static func reconcile(
    _ item: Reference, _ kinds: WatchedKinds, _ departed: DepartedOwners, _ queue: WorkQueue<Reference>,
    _ context: ControllerContext, _ events: EventRecorder
  ) async throws {
    let informers: [Informer] = kinds.informers
    guard let informer = informers.first(where: { $0.type == item.type }),
      let object = informer.get(item.key)
    else { return }
    let view = AnyObjectView(object)
    if view.isBeingDeleted {
      let search = DependentSearch(owner: view, kinds: kinds, context: context)
      if view.finalizers.contains("orphan") {
        var failure: (any Error)?
        for (type, dependent) in try await search.all() {
          let writes: DependentWrites = DependentWrites(dependent: dependent, type: type, client: context.client)
          do { try await writes.release(from: [view.uid]) } catch let error as StatusError where error.code < 500 {
            failure = error
          }
        }
        if let failure { throw failure }
        try await context.remove(finalizer: "orphan", from: view, item.type)
      } else if view.finalizers.contains("foregroundDeletion") {
        guard try await search.uncached().isEmpty else { return queue.add(item, after: .seconds(1)) }
        let (living, isBlocked): ([Reference], Bool) = awaitedDependents(of: view, informers)
        if isBlocked {
          for dependent in living { queue.add(dependent) }
          return
        }
        // Without the finalizer, an owner that another finalizer holds counts as alive. So dependents that don't block
        // get their turn first, though a failure doesn't keep the owner.
        for dependent in living {
          do {
            try await reconcile(dependent, kinds, departed, queue, context, events)
          } catch let error as StatusError {
            if error.code >= 500 { break }
          }
        }
        try await context.remove(finalizer: "foregroundDeletion", from: view, item.type)
      }
      return
    }
    let owners = view.ownerReferences
    guard !owners.isEmpty else { return }
    var states: [(owner: OwnerReference, state: OwnerState)] = []
    for owner in owners {
      let state = try await state(of: owner, of: view, informers, departed, context)
      // Looking elsewhere walks all namespaces, which an owner whose deletion was seen doesn't need.
      if state == .gone || state == .unknown && view.namespace.isEmpty, departed.resourceType(of: owner.uid) == nil,
        isElsewhere(owner, than: view, informers, context)
      {
        events.record(
          object, .warning, reason: "OwnerRefInvalidNamespace",
          message: "ownerRef [\(owner.apiVersion)/\(owner.kind), namespace: \(view.namespace), name: \(owner.name), "
            + "uid: \(owner.uid)] does not exist in namespace \(quoted(view.namespace))")
      }
      states.append((owner, state))
    }
    let writes: DependentWrites = DependentWrites(dependent: view, type: item.type, client: context.client)
    // The owner's kind or version may be defined later.
    if states.contains(where: { $0.state == .unserved }) { queue.add(item, after: discoveryInterval) }
    let ending: [String] = states.filter { $0.state == .gone || $0.state == .waitsForDependents }.map(\.owner.uid)
    if ending.isEmpty { return }
    // The object lives on for another owner's sake, so the ending owners needn't wait for it.
    if ending.count < states.count { return try await writes.release(from: Set(ending)) }
    let isAwaited = states.contains { $0.state == .waitsForDependents }
    let awaited = isAwaited ? dependents(of: view, informers) : []
    if awaited.contains(where: waitsForDependents) {
      // Owners in a circle: each would wait for the next one for ever. The circle is opened here.
      try await writes.unblockOwners()?.delete(isAwaited: true)
    } else {
      try await writes.delete(isAwaited: !awaited.isEmpty)
    }
  }

  /// The informer of an owner's kind.
  private static func cache(of owner: OwnerReference, _ informers: [Informer]) -> Informer? {
    informers.first {
      $0.type.kind.kind == owner.kind
        && $0.type.kind.group == GroupVersion(apiVersion: owner.apiVersion)?.group
    }
  }

  /// Whether a cache shows an owner that doesn't wait for its dependents. Whatever becomes of it later has these looked
  /// at.
  private static func isKnown(
    _ owner: OwnerReference, of dependent: AnyObjectView, _ informers: [Informer]
  ) -> Bool {
    cached(owner, of: dependent, informers).map { !waitsForDependents($0) } ?? false
  }

  private static func cached(
    _ owner: OwnerReference, of dependent: AnyObjectView, _ informers: [Informer]
  ) -> AnyObjectView? {
    guard let informer = cache(of: owner, informers),
      let found = informer.get(namespace: informer.type.isNamespaced ? dependent.namespace : "", name: owner.name)
        .map(AnyObjectView.init)
    else { return nil }
    return found.uid == owner.uid ? found : nil
  }

  /// Whether the owner's kind has the version that the reference names. If not, the reference may mean another kind:
  /// `serving.knative.dev` without a version reads as a version of the core group, which also has a `Service`.
  private static func hasVersion(of owner: OwnerReference, _ type: ResourceType, _ context: ControllerContext) -> Bool {
    guard let named: GroupVersion = GroupVersion(apiVersion: owner.apiVersion) else { return false }
    let kind: GroupVersionKind = GroupVersionKind(named, owner.kind)
    if kind == type.kind || Scheme.builtIn.resources.contains(where: { $0.kind == kind }) { return true }
    let definition: Value? = context.informer(.customResourceDefinitions)
      .get(namespace: "", name: "\(type.plural).\(named.group)")
    return CustomResourceDefinitionView(definition ?? .null).versions.contains { $0["name"].string == named.version }
  }

  private enum OwnerState {
    case exists, waitsForDependents, gone
    /// The reference can never be looked up.
    case unknown
    /// The API server doesn't serve the reference's kind or version.
    case unserved
  }

  private static func state(
    of owner: OwnerReference, of dependent: AnyObjectView, _ informers: [Informer],
    _ departed: DepartedOwners, _ context: ControllerContext
  ) async throws -> OwnerState {
    let informer = cache(of: owner, informers)
    // A kind that was never known can't be judged.
    guard let type = informer?.type ?? departed.resourceType(of: owner.uid) else { return .unserved }
    let namespace = type.isNamespaced ? dependent.namespace : ""
    // References without a uid, or from outside all namespaces into one, name nothing that could be looked up.
    if owner.uid.isEmpty || type.isNamespaced && namespace.isEmpty { return .unknown }
    // The same goes for a name such as `..`. The path is escaped, so it also tells Unicode's equivalent names apart.
    guard let path: String = try? type.url(namespace: namespace, name: owner.name).target() else { return .unknown }
    let identity: [String] = [path, owner.uid]
    var found = informer?.get(namespace: namespace, name: owner.name)
    let isCached: Bool = found.map(AnyObjectView.init)?.uid == owner.uid
    // A user may have turned the owner's foreground deletion into an orphaning one since the cache saw it.
    if !isCached || waitsForDependents(AnyObjectView(found ?? .null)) {
      guard isCached || departed.resourceType(of: owner.uid) == type || hasVersion(of: owner, type, context) else {
        return .unserved
      }
      if departed.isAbsent(identity) { return .gone }
      do {
        found = try await context.client.get(
          type, namespace: type.isNamespaced ? namespace : nil, name: owner.name)
      } catch let error as StatusError
        where error.code == 404 && (informer == nil || error.details?.name == owner.name)
      {
        // Of a kind that still exists, the object must be missing, not the way to it.
        found = nil
      }
    }
    guard let found, AnyObjectView(found).uid == owner.uid else {
      departed.noteAbsent(identity)
      return .gone
    }
    let state: OwnerState = waitsForDependents(AnyObjectView(found)) ? .waitsForDependents : .exists
    if state == .exists, !isKnown(owner, of: dependent, informers) { Recheck.request() }
    return state
  }

  /// Whether an owner that isn't there lives in another namespace: whoever named it is to find out why the object goes.
  /// Source: Kubernetes, "Owners and Dependents".
  private static func isElsewhere(
    _ owner: OwnerReference, than dependent: AnyObjectView, _ informers: [Informer], _ context: ControllerContext
  ) -> Bool {
    guard let informer = cache(of: owner, informers), informer.type.isNamespaced else { return false }
    return context.informer(.namespaces).list().contains { namespace in
      let found = informer.get(namespace: AnyObjectView(namespace).name, name: owner.name)
      return found.map { AnyObjectView($0).uid == owner.uid && ObjectKey($0).namespace != dependent.namespace } ?? false
    }
  }

  /// Whether an object is being deleted and goes after what it owns.
  private static func waitsForDependents(_ view: AnyObjectView) -> Bool {
    view.isBeingDeleted && view.finalizers.contains("foregroundDeletion")
  }

  private static func dependents(
    of owner: AnyObjectView, _ informers: [Informer]
  ) -> [AnyObjectView] {
    informers.flatMap { $0.list(index: byOwner, owner.uid).map(AnyObjectView.init) }
  }

  /// The dependents that have yet to be deleted or released, and whether any dependent blocks the owner's deletion.
  private static func awaitedDependents(
    of owner: AnyObjectView, _ informers: [Informer]
  ) -> (living: [Reference], isBlocked: Bool) {
    var (living, isBlocked): ([Reference], Bool) = ([], false)
    for informer in informers {
      for dependent in informer.list(index: byOwner, owner.uid).map(AnyObjectView.init) {
        // An object of another namespace is no dependent, whatever it claims.
        guard owner.namespace.isEmpty || owner.namespace == dependent.namespace else { continue }
        if dependent.ownerReferences.contains(where: { $0.uid == owner.uid && $0.blocksDeletion }) {
          isBlocked = true
        }
        if !dependent.isBeingDeleted {
          living.append(Reference(type: informer.type, key: ObjectKey(dependent.object)))
        }
      }
    }
    return (living, isBlocked)
  }
}
