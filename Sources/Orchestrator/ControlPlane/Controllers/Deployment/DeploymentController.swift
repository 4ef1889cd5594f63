import KubeAPI
import KubeClient
import Primitives

/// Carries out `DeploymentPlan`s.
struct DeploymentController: Sendable {
  private let context: ControllerContext
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    self.context = context
    let queue = WorkQueue<ObjectKey>()
    let (pending, pauses): (PendingCountChanges, InheritedPauses) = (PendingCountChanges(), InheritedPauses())
    reconciler = Reconciler(name: "deployment", queue: queue, workers: 4, log: context.log) { key in
      try await Self.reconcile(key, context, queue, pending, pauses)
    }
    context.informer(.deployments).addHandler { queue.add(ObjectKey($0.object)) }
    context.informer(.replicaSets).addHandler { change in
      guard case .updated(let old, let new) = change, let owner = AnyObjectView(new).controller,
        owner.kind == "Deployment"
      else { return }
      let key: ObjectKey = ObjectKey(namespace: AnyObjectView(new).namespace, name: owner.name)
      pending.add(CountChanges(from: old, to: new), for: key)
      queue.add(key)
    }
    context.follow(
      context.informer(.replicaSets), for: context.informer(.deployments), selector: { DeploymentView($0).selector }
    ) { queue.add($0) }
    // Recreate waits for the last old pod to be gone, of which no ReplicaSet's status tells.
    context.informer(.pods).addHandler { change in
      guard case .deleted(let pod) = change, let owner = AnyObjectView(pod).controller,
        owner.kind == "ReplicaSet",
        let set = context.informer(.replicaSets).get(
          namespace: AnyObjectView(pod).namespace, name: owner.name),
        let name = AnyObjectView(set).controller?.name,
        let deployment = context.informer(.deployments).get(namespace: AnyObjectView(pod).namespace, name: name),
        DeploymentView(deployment).isRecreate
      else { return }
      queue.add(ObjectKey(deployment))
    }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>, _ pending: PendingCountChanges,
    _ pauses: InheritedPauses
  ) async throws {
    let changes: CountChanges = pending.take(key)
    guard let object = context.informer(.deployments).get(key) else { return pauses.forget(key) }
    let deployment = DeploymentView(object)
    if try await claim(deployment, context) { return }  // Their change calls again.
    let sets = context.informer(.replicaSets).list(
      index: ControllerContext.byController, deployment.uid
    ).map(ReplicaSetView.init)
    if let rollback = AnnotatedRollback(deployment, sets) {
      guard try await areCurrent(sets, of: deployment, context) else {
        return queue.add(key, after: Expectations.patience)
      }
      try await context.client.update(.deployments, rollback.deployment)
      return context.events.record(object, rollback.event)
    }
    let rollout: Rollout = Rollout(deployment, sets)
    let runningOldPods =
      deployment.isRecreate
      && rollout.old.contains { set in
        context.informer(.pods).list(index: ControllerContext.byController, set.uid)
          .contains { !PodView($0).isFinished }
      }
    let plan = DeploymentPlan.decide(
      rollout, runningOldPods: runningOldPods, changes: changes, isInheritedPause: pauses.contains(rollout), now: .now)
    if !plan.steps.isEmpty, try await !areCurrent(sets, of: deployment, context) {
      return queue.add(key, after: Expectations.patience)
    }
    // Every write names the version that it was decided on: what has changed since is decided again.
    var versions = Dictionary(
      sets.map { ($0.name, $0.resourceVersion) }, uniquingKeysWith: { first, _ in first })
    for step in plan.steps {
      guard try await carryOut(step, deployment, sets, &versions, context) else { return }
    }
    var current = object
    if let revision = plan.revision {
      // With the status, as it is no new generation: what the author wants is the same.
      current["metadata"]["annotations"][DeploymentPlan.revisionKey] = Value(revision)
    }
    var status = plan.status
    if context.client.servedVersion.has(.deploymentReplicaSetTerminatingReplicas),
      !sets.contains(where: { $0.object["status"].has("observedGeneration") })
    {
      status["terminatingReplicas"] = 0
    }
    if plan.revision != nil || status != object["status"] {
      current["status"] = status
      do {
        try await context.client.update(.deployments, current, subresource: "status")
      } catch {
        pending.add(changes, for: key)
        throw error
      }
    }
    if let seconds = plan.checkAgainAfter { queue.add(key, after: .seconds(seconds)) }
  }

  /// Whether the cache has the sizes of all ReplicaSets: a step on one is safe only together with the others.
  private static func areCurrent(
    _ sets: [ReplicaSetView], of deployment: DeploymentView, _ context: ControllerContext
  ) async throws -> Bool {
    // The first ReplicaSet's name keeps it from being created twice, until a collision changes the name.
    if sets.isEmpty, deployment.generation == 1, deployment.object["status"]["collisionCount"].isNull { return true }
    return try await context.client.listMetadata(
      .replicaSets, namespace: deployment.namespace, labelSelector: "\(deployment.selector)"
    ) { current in
      current.controllerUID == deployment.uid
        && !sets.contains { $0.uid == current.uid && $0.generation == current.generation }
    }.isEmpty
  }

  /// Takes over ReplicaSets that the selector matches and nobody controls, and lets go of own ones that it no longer
  /// matches.
  ///
  /// - Returns: whether there were any.
  private static func claim(
    _ deployment: DeploymentView, _ context: ControllerContext
  ) async throws -> Bool {
    guard !deployment.isBeingDeleted else { return false }
    let strangers = context.informer(.replicaSets).list(
      index: ControllerContext.byController, deployment.uid
    ).map(ReplicaSetView.init).filter { !deployment.selector.matches($0.labels) }
    for stranger in strangers {
      try await Adoption.release(stranger.object, .replicaSets, from: deployment.uid, context)
    }
    let orphans: [ReplicaSetView] = context.orphans(
      .replicaSets, in: deployment.namespace, matching: deployment.selector
    )
    .map(ReplicaSetView.init).filter { !$0.isBeingDeleted }
    if orphans.isEmpty { return !strangers.isEmpty }
    guard try await Adoption.isPossible(by: deployment.object, .deployments, context) else { return true }
    for orphan in orphans {
      try await Adoption.adopt(orphan.object, .replicaSets, by: deployment.object, context)
    }
    return true
  }

  /// Creates the new ReplicaSet, or reports in the Deployment's status why that failed.
  ///
  /// - Returns: whether the ReplicaSet exists.
  private static func create(_ set: Value, for deployment: DeploymentView, _ context: ControllerContext) async throws
    -> Bool
  {
    let name: String = AnyObjectView(set).name
    var reported: Value = deployment.object
    do {
      try await context.client.create(.replicaSets, namespace: deployment.namespace, set)
      let count: Int64 = set["spec"]["replicas"].integer ?? 0
      if count > 0 { note(deployment, "up", name, from: 0, to: count, context) }
      return true
    } catch let error as StatusError where error.reason == .alreadyExists {
      let existing: ReplicaSetView = ReplicaSetView(
        try await context.client.get(.replicaSets, namespace: deployment.namespace, name: name))
      // The cache may merely lag. Any other owner or template calls for another name.
      if existing.controllerUID == deployment.uid, Rollout(deployment, [existing]).new != nil { return true }
      reported["status"]["collisionCount"] = Value((reported["status"]["collisionCount"].integer ?? 0) + 1)
      try await context.client.update(.deployments, reported, subresource: "status")
      return false
    } catch let error as StatusError where !error.isTerminating {
      let message: String = "Failed to create new replica set \"\(name)\": \(error.message)"
      context.events.record(deployment.object, .warning, reason: "ReplicaSetCreateError", message: message)
      reported["status"] = Rollout(deployment, []).status(afterRefusal: message, now: .now)
      if reported != deployment.object {
        try await context.client.update(.deployments, reported, subresource: "status")
      }
      throw error
    }
  }

  /// - Returns: false if the new ReplicaSet's name is taken, so that the rest of the plan is void.
  private static func carryOut(
    _ step: DeploymentPlan.Step, _ deployment: DeploymentView, _ sets: [ReplicaSetView],
    _ versions: inout [String: String], _ context: ControllerContext
  ) async throws -> Bool {
    let namespace = deployment.namespace
    switch step {
    case .create(let set): return try await create(set, for: deployment, context)
    case .scale(let name, let replicas, let desired, let maximum):
      let before = sets.first { $0.name == name }?.replicas ?? 0
      let scaled = try await context.client.patch(
        .replicaSets, namespace: namespace, name: name, .merge,
        [
          "metadata": [
            "resourceVersion": Value(versions[name]),
            "annotations": [
              DeploymentPlan.desiredKey: Value("\(desired)"),
              DeploymentPlan.maximumKey: Value("\(maximum)"),
            ],
          ],
          "spec": ["replicas": Value(replicas)],
        ])
      versions[name] = AnyObjectView(scaled).resourceVersion
      if before != replicas {
        note(
          deployment, before < replicas ? "up" : "down", name, from: before, to: replicas, context)
      }
    case .align(let name, let annotations, let minReadySeconds):
      var patch: Value = ["metadata": ["resourceVersion": Value(versions[name])]]
      if !annotations.isEmpty { patch["metadata"]["annotations"] = annotations }
      if let minReadySeconds { patch["spec"]["minReadySeconds"] = Value(minReadySeconds) }
      let aligned = try await context.client.patch(
        .replicaSets, namespace: namespace, name: name, .merge, patch)
      versions[name] = AnyObjectView(aligned).resourceVersion
    case .delete(let name, let uid):
      do {
        try await context.client.delete(
          .replicaSets, namespace: namespace, name: name, uid: uid, resourceVersion: versions[name],
          propagation: "Background")
      } catch let error as StatusError where error.code == 404 {}
    }
    return true
  }

  private static func note(
    _ deployment: DeploymentView, _ direction: String, _ set: String, from: Int64, to: Int64,
    _ context: ControllerContext
  ) {
    context.events.record(
      deployment.object, .normal, reason: "ScalingReplicaSet",
      message: "Scaled \(direction) replica set \(set) from \(from) to \(to)")
  }
}
