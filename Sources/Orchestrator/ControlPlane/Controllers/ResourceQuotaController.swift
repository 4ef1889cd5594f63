import CommonKinds
import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema

/// Counts what quotas bound: when a quota is made or changed, and now and then.
///
/// The API server keeps the count with each write, and counts itself where a write comes first. Each such write changes
/// the quota, so a count that something was written past fails, and is done again. In a namespace where many objects
/// come and go that takes a few attempts. Source: Kubernetes, "Resource Quotas".
struct ResourceQuotaController: Sendable {
  /// How often all is counted anew, should anything have gone wrong.
  private static let period = Duration.seconds(300)
  /// When a new count is checked: an API server may have written before it had heard of the quota.
  private static let firstCheck = Duration.seconds(10)

  private let reconciler: Reconciler<ObjectKey>
  let queue: WorkQueue<ObjectKey> = WorkQueue()

  init(_ context: ControllerContext) {
    let queue: WorkQueue<ObjectKey> = queue
    reconciler = Reconciler(name: "resourcequota", queue: queue, workers: 2, log: context.log) { key in
      try await Self.reconcile(key, context, queue)
    }
    context.informer(.resourceQuotas).addHandler { change in
      // Its status changes with every pod that comes and goes.
      if case .updated(let old, let new) = change, old["spec"] == new["spec"] { return }
      queue.add(ObjectKey(change.object))
    }
  }

  /// Counts again when what `ExtendedResourceQuota` depends on changes. The delay joins a burst of pods into one count.
  func follow(claims: Informer, classes: Informer, _ context: ControllerContext) {
    @Sendable func recount(in namespace: String?) {
      for quota in context.informer(.resourceQuotas).list().map(QuotaView.init)
      where namespace ?? quota.namespace == quota.namespace
        && quota.boundsExtendedResources(in: context.client.servedVersion.current)
      {
        queue.add(ObjectKey(quota.object), after: .seconds(1))
      }
    }
    classes.addHandler { _ in recount(in: nil) }
    claims.addHandler { change in
      guard change.versions.contains(where: { ResourceClaimView($0).isForExtendedResources }) else { return }
      recount(in: AnyObjectView(change.object).namespace)
    }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>
  ) async throws {
    do {
      // Read before what it counts: whatever is written meanwhile makes the update fail.
      // Kubernetes' role for this controller may list quotas, but not get one.
      let found = try await context.client.list(
        .resourceQuotas, namespace: key.namespace, fieldSelector: FieldSelector.text(name: key.name))
      guard var quota = found["items"].elements.first else { return }
      let used = try await usage(QuotaView(quota), context)
      let isNew = quota["status"]["hard"] != quota["spec"]["hard"]
      if isNew || QuotaView(quota).used != used {
        quota = QuotaView(quota).counted(used)
        try await context.client.update(.resourceQuotas, quota, subresource: "status")
      }
      // Where an API server has counted first, others may still write without knowing of the quota.
      let age = quota["metadata"]["creationTimestamp"].timestamp.map { Timestamp.now.since($0) } ?? period
      let isYoung = age >= .zero && age < firstCheck
      queue.add(key, after: isNew || isYoung ? firstCheck : period)
    } catch let error as StatusError where error.code == 404 {}
  }

  /// What the objects of a quota's namespace use of what it is to bound.
  private static func usage(_ quota: QuotaView, _ context: ControllerContext) async throws -> ResourceAmounts {
    let isExtended: Bool = quota.boundsExtendedResources(in: context.client.servedVersion.current)
    var objects: [GroupResource: [Value]] = [:]
    for resource in quota.resources.union(isExtended ? [QuotaResources.deviceClaims] : []) {
      objects[resource] = []
      if let type = type(of: resource, context) {
        objects[resource] = try await context.client.list(type, namespace: quota.namespace)["items"].elements
      }
    }
    var extended: ExtendedResourceQuota?
    if isExtended, let claims: [Value] = objects[QuotaResources.deviceClaims], !claims.isEmpty {
      let pods: [String: [Value]] = Dictionary(grouping: objects[QuotaResources.pods] ?? []) { PodView($0).name }
      let classes: [Value] = try await context.client.list(.deviceClasses)["items"].elements
      extended = ExtendedResourceQuota(classes: classes, claims: claims) { pods[$0]?.first }
    }
    var used = ResourceAmounts()
    for (resource, objects) in objects { used.add(quota.usage(of: objects, resource, extended: extended)) }
    return used
  }

  /// The kind, built in or custom, whose objects live in namespaces; nil where there is none.
  private static func type(of resource: GroupResource, _ context: ControllerContext) -> ResourceType? {
    guard QuotaUsage.isCounted(resource) else { return nil }
    let own = Scheme.builtIn.resources.first { $0.groupResource == resource && $0.isStored && $0.isNamespaced }
    if let own { return ResourceType(own.kind, plural: own.plural, isNamespaced: true) }
    return context.informer(.customResourceDefinitions).list().map(CustomResourceDefinitionView.init).first {
      $0.group == resource.group && $0.plural == resource.resource && $0.isNamespaced
    }.map { ResourceType($0) }
  }
}
