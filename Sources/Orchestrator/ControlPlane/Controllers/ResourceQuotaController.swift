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
  private static let byCountedKind: String = "counted kind"

  private let reconciler: Reconciler<ObjectKey>
  let queue: WorkQueue<ObjectKey> = WorkQueue()

  init(_ context: ControllerContext) {
    let queue: WorkQueue<ObjectKey> = queue
    reconciler = Reconciler(name: "resourcequota", queue: queue, workers: 2, log: context.log) { key in
      try await Self.reconcile(key, context, queue)
    }
    context.informer(.resourceQuotas).addHandler { change in
      // Its status changes with every pod that comes and goes.
      if case .updated(let old, let new) = change, old["spec"] == new["spec"],
        old["metadata"]["annotations"] == new["metadata"]["annotations"]
      {
        return
      }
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

  /// Counts again when an object is deleted or uses less. kube-apiserver only ever adds to a quota's usage.
  func followReleases(in informers: [Informer], _ context: ControllerContext) {
    let quotas: Informer = context.informer(.resourceQuotas)
    quotas.addIndex(Self.byCountedKind) { object in
      QuotaView(object).resources.map { "\(QuotaView(object).namespace)/\($0)" }
    }
    for informer in informers where informer.type.isNamespaced {
      let resource: GroupResource = GroupResource(group: informer.type.kind.group, resource: informer.type.plural)
      informer.addHandler { [queue] change in
        if case .added = change { return }
        for quota in quotas.list(index: Self.byCountedKind, "\(AnyObjectView(change.object).namespace)/\(resource)") {
          if case .updated(let old, let new) = change,
            QuotaView(quota).usage(of: [old], resource) == QuotaView(quota).usage(of: [new], resource)
          {
            continue
          }
          queue.add(ObjectKey(quota), after: .milliseconds(100))
        }
      }
    }
  }

  func run() async { await reconciler.run() }

  static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>
  ) async throws {
    var failures: [GroupResource: any Error] = [:]
    do {
      // Read before what it counts: whatever is written meanwhile makes the update fail.
      // Kubernetes' role for this controller may list quotas, but not get one.
      let found = try await context.client.list(
        .resourceQuotas, namespace: key.namespace, fieldSelector: FieldSelector.text(name: key.name))
      guard let quota: Value = found["items"].elements.first else { return }
      let counted: QuotaView = await count(QuotaView(quota), context, failures: &failures)
      let isNew = quota["status"]["hard"] != quota["spec"]["hard"]
      if isNew || QuotaView(quota).used != counted.used || !counted.stuckPods.isSubset(of: QuotaView(quota).stuckPods) {
        try await context.client.update(.resourceQuotas, counted.object, subresource: "status")
      }
      // Where an API server has counted first, others may still write without knowing of the quota.
      let age = quota["metadata"]["creationTimestamp"].timestamp.map { Timestamp.now.since($0) } ?? period
      let isYoung = age >= .zero && age < firstCheck
      queue.add(key, after: isNew || isYoung ? firstCheck : period)
    } catch let error as StatusError where error.code == 404 {}
    if let first = failures.min(by: { "\($0.key)" < "\($1.key)" }) { throw first.value }
  }

  /// The quota with what the objects of its namespace use now.
  ///
  /// - Parameter failures: gets the kinds that can't be counted. Their usage stays as it was, or unknown.
  private static func count(
    _ quota: QuotaView, _ context: ControllerContext, failures: inout [GroupResource: any Error]
  ) async -> QuotaView {
    let isExtended: Bool = quota.boundsExtendedResources(in: context.client.servedVersion.current)
    var objects: [GroupResource: [Value]] = [:]
    for resource in quota.resources.union(isExtended ? [QuotaResources.deviceClaims] : []) {
      do {
        guard let type = try await type(of: resource, context) else { continue }
        objects[resource] = try await context.client.list(type, namespace: quota.namespace)["items"].elements
      } catch { failures[resource] = error }
    }
    var extended: ExtendedResourceQuota?
    if isExtended, let claims: [Value] = objects[QuotaResources.deviceClaims], !claims.isEmpty {
      let pods: [String: [Value]] = Dictionary(grouping: objects[QuotaResources.pods] ?? []) { PodView($0).name }
      do {
        let classes: [Value] = try await context.client.list(.deviceClasses)["items"].elements
        extended = ExtendedResourceQuota(classes: classes, claims: claims) { pods[$0]?.first }
      } catch { failures[QuotaResources.deviceClaims] = error }
    }
    // Claims add to the pods' usage of extended resources, so the pods alone would count too little.
    if isExtended, let error = failures[QuotaResources.deviceClaims] { failures[QuotaResources.pods] = error }
    let updated: QuotaView =
      failures[QuotaResources.pods] == nil
      ? quota.recordingStuckPods(among: objects[QuotaResources.pods] ?? [], now: .now) : quota
    var used = ResourceAmounts()
    for (resource, objects) in objects { used.add(updated.usage(of: objects, resource, extended: extended)) }
    return QuotaView(updated.counted(used, except: Set(failures.keys)))
  }

  /// The built-in, custom or aggregated kind, if it exists and its objects live in namespaces.
  private static func type(of resource: GroupResource, _ context: ControllerContext) async throws -> ResourceType? {
    guard QuotaUsage.isCounted(resource) else { return nil }
    let own = Scheme.builtIn(at: context.client.servedVersion.current).resources
      .first { $0.groupResource == resource && $0.isStored && $0.isNamespaced }
    if let own { return ResourceType(own.kind, plural: own.plural, isNamespaced: true) }
    let custom = context.informer(.customResourceDefinitions).list().map(CustomResourceDefinitionView.init).first {
      $0.group == resource.group && $0.plural == resource.resource && $0.isNamespaced
    }
    if let custom { return ResourceType(custom) }
    let aggregated: AggregatedKinds = try await AggregatedKinds(verbs: ["list"], group: resource.group, context.client)
    if let failure: StatusError = aggregated.failures.values.first { throw failure }
    return aggregated.types.first { $0.plural == resource.resource && $0.isNamespaced }
  }
}
