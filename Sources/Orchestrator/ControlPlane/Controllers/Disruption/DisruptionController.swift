import KubeAPI
import KubeClient
import Primitives

/// Counts how many pods of each disruption budget may go: what evictions spend.
/// Source: Kubernetes, "Specifying a Disruption Budget for your Application".
struct DisruptionController: Sendable {
  private let reconciler: Reconciler<ObjectKey>
  private let staleConditions: StaleDisruptionController

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let pace: Pace = Pace()
    // The shared recorder would attribute events about pods to another controller.
    let podEvents: EventRecorder = EventRecorder(
      client: context.ownClient, component: "controllermanager", log: context.log)
    staleConditions = StaleDisruptionController(context)
    reconciler = Reconciler(name: "disruption", queue: queue, workers: 2, log: context.log) {
      try await Self.reconcile($0, context, queue, pace, podEvents)
    }
    let budgets: Informer = context.informer(.disruptionBudgets)
    budgets.indexSelectors()
    budgets.addHandler { queue.add(ObjectKey($0.object), after: pace.pause(after: $0)) }
    context.informer(.pods).addHandler { change in
      if case .updated(let old, let new) = change {
        let (before, after) = (PodView(old), PodView(new))
        guard
          before.isReady != after.isReady || before.labels != after.labels
            || before.isBeingDeleted != after.isBeingDeleted
            || before.isFinished != after.isFinished || before.controllerUID != after.controllerUID
        else { return }
      }
      let keys: Set<ObjectKey> = Set(change.versions.flatMap(budgets.unordered(selecting:)).map(ObjectKey.init))
      for key in keys { queue.add(key, after: pace.pause(of: key, afterPod: change)) }
      if keys.count > 1, case let current = budgets.unordered(selecting: change.object), current.count > 1 {
        let pod: PodView = PodView(change.object)
        let names: String = current.map { AnyObjectView($0).name }.sorted().joined(separator: ", ")
        podEvents.record(
          pod.object, .warning, reason: "MultiplePodDisruptionBudgets",
          message: "Pod \"\(pod.namespace)\"/\"\(pod.name)\" matches multiple PodDisruptionBudgets: \(names)")
      }
    }
    // A budget in per cent follows the size of the workload.
    for workload: ResourceType in [.deployments, .replicaSets, .replicationControllers, .statefulSets] {
      context.informer(workload).addHandler { change in
        if case .updated(let old, let new) = change,
          old["spec"]["replicas"] == new["spec"]["replicas"],
          AnyObjectView(old).controllerUID == AnyObjectView(new).controllerUID
        {
          return
        }
        let owner: AnyObjectView = AnyObjectView(change.object)
        guard budgets.contains(index: ControllerContext.byNamespace, owner.namespace) else { return }
        let sets: [Value] = context.informer(.replicaSets).unordered(index: ControllerContext.byController, owner.uid)
        let pods: [Value] = (sets + [owner.object]).flatMap {
          context.informer(.pods).unordered(index: ControllerContext.byController, AnyObjectView($0).uid)
        }
        for budget in pods.flatMap(budgets.unordered(selecting:)) {
          queue.add(ObjectKey(budget))
        }
      }
    }
  }

  func run() async {
    await withDiscardingTaskGroup { group in
      group.addTask { await staleConditions.run() }
      await reconciler.run()
    }
  }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>, _ pace: Pace,
    _ podEvents: EventRecorder
  ) async throws {
    guard let object = context.informer(.disruptionBudgets).get(key) else { return }
    let pods = pace.measure(key) { context.pods(in: key.namespace, matching: DisruptionPlan.selector(object)) }
    var scales: [String: Scale] = [:]
    if DisruptionPlan.countsWorkloads(object) {
      for owner in pods.compactMap(\.controller)
      where !Self.isBuiltIn(owner) && scales[owner.uid] == nil {
        scales[owner.uid] = await scale(of: owner, key.namespace, context)
      }
      // No informer reports that such a workload has been scaled, or can be read again.
      if !scales.isEmpty { Recheck.request() }
    }
    let plan = DisruptionPlan.decide(AnyObjectView(object), pods: pods, now: .now) {
      (owner) throws(DisruptionPlan.Failure) in
      switch scales[owner.uid] {
      case .known(let replicas): return (owner.uid, replicas)
      case .failed(let reason): throw DisruptionPlan.Failure(reason: reason)
      case .missing: return nil
      case nil: return replicas(of: owner, key.namespace, context)
      }
    }
    for name in object["status"]["disruptedPods"].members.map(\.key) where !plan.status["disruptedPods"].has(name) {
      guard try await cacheShowsOutcome(ofEvicting: name, among: pods, object, context) else {
        return queue.add(key, after: .seconds(1))
      }
    }
    for event in plan.events { context.events.record(object, event) }
    if plan.status != object["status"] {
      var updated = object
      updated["status"] = plan.status
      try await context.client.update(.disruptionBudgets, updated, subresource: "status")
    }
    for pod in pods where plan.overdue.contains(pod.name) {
      podEvents.record(
        pod.object, .warning, reason: "NotDeleted",
        message: "Pod was expected by PDB \(key) to be deleted but it wasn't")
    }
    if let seconds = plan.checkAgainAfter { queue.add(key, after: .seconds(seconds)) }
  }

  /// A budget forgets an eviction only then. Otherwise the cache would count the evicted pod as healthy.
  private static func cacheShowsOutcome(
    ofEvicting name: String, among pods: [PodView], _ budget: Value, _ context: ControllerContext
  ) async throws -> Bool {
    let isDeleted: Bool? = pods.first { $0.name == name }?.isBeingDeleted
    if isDeleted == true { return true }
    // Kubernetes' role for this controller can't read pods.
    let current: [Value] = try await context.ownClient.list(
      .pods, namespace: AnyObjectView(budget).namespace, fieldSelector: FieldSelector.text(name: name)
    )["items"].elements
    return isDeleted
      == current.map(PodView.init).first { DisruptionPlan.selector(budget).matches($0.labels) }?.isBeingDeleted
  }

  /// Whether an owner is of a kind whose sizes the caches tell. Custom kinds may have the names of these.
  private static func isBuiltIn(_ owner: OwnerReference) -> Bool {
    let group = GroupVersion(apiVersion: owner.apiVersion)?.group
    return switch owner.kind {
    case "ReplicaSet": group == "apps" || group == "extensions"
    case "StatefulSet": group == "apps"
    case "ReplicationController": group == ""
    default: false
    }
  }

  /// What any other controller of pods says of its size.
  private enum Scale {
    case known(Int64)
    /// The size can't be read, for this reason.
    case failed(String)
    case missing
  }

  private static func scale(
    of owner: OwnerReference, _ namespace: String, _ context: ControllerContext
  ) async -> Scale {
    do {
      guard URLPath.canAddress(owner.name),
        let type = try await context.workloadType(apiVersion: owner.apiVersion, kind: owner.kind)
      else { return .missing }
      do {
        let scale = try await context.client.get(type, namespace: namespace, name: owner.name, subresource: "scale")
        return AnyObjectView(scale).uid == owner.uid ? .known(scale["spec"]["replicas"].integer ?? 0) : .missing
      } catch let error as StatusError where error.code == 404 {
        if try await context.hasScale(type) { return .missing }
        let resource: GroupResource = GroupResource(group: type.kind.group, resource: type.plural)
        return .failed("\(resource) does not implement the scale subresource")
      }
    } catch {
      return .failed("\(error)")
    }
  }

  /// How many pods the workload behind a pod's controller wants, and its uid; nil where it isn't there.
  private static func replicas(
    of owner: OwnerReference, _ namespace: String, _ context: ControllerContext
  ) -> (uid: String, replicas: Int64)? {
    func found(_ informer: Informer, _ owner: OwnerReference) -> Value? {
      informer.get(namespace: namespace, name: owner.name).flatMap {
        AnyObjectView($0).uid == owner.uid ? .some($0) : nil
      }
    }
    switch owner.kind {
    case "ReplicaSet":
      guard let set = found(context.informer(.replicaSets), owner) else { return nil }
      if let deployment = AnyObjectView(set).controller, deployment.kind == "Deployment",
        let object = found(context.informer(.deployments), deployment)
      {
        return (deployment.uid, DeploymentView(object).replicas)
      }
      return (owner.uid, ReplicaSetView(set).replicas)
    case "ReplicationController":
      return found(context.informer(.replicationControllers), owner).map {
        (owner.uid, ReplicaSetView($0).replicas)
      }
    case "StatefulSet":
      return found(context.informer(.statefulSets), owner).map {
        (owner.uid, $0["spec"]["replicas"].integer ?? 1)
      }
    default: return nil
    }
  }
}
