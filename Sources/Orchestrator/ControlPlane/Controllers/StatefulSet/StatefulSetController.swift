import KubeAPI
import KubeClient

/// Carries out `StatefulSetPlan`s.
struct StatefulSetController: Sendable {
  private let context: ControllerContext
  private let reconciler: Reconciler<ObjectKey>
  private let queue: WorkQueue<ObjectKey> = WorkQueue()
  private let metrics: StatefulSetMetrics = StatefulSetMetrics()

  init(_ context: ControllerContext) {
    self.context = context
    let (queue, metrics): (WorkQueue<ObjectKey>, StatefulSetMetrics) = (queue, metrics)
    let expectations = Expectations()
    let pace: Pace = Pace()
    reconciler = Reconciler(name: "statefulset", queue: queue, workers: 4, log: context.log) {
      try await Self.reconcile($0, context, queue, expectations, pace, metrics)
    }
    context.informer(.statefulSets).addHandler { queue.add(ObjectKey($0.object), after: pace.pause(after: $0)) }
    context.follow(
      context.informer(.pods), for: context.informer(.statefulSets), selector: DaemonSetController.selector
    ) { queue.add($0, after: pace.pause(of: $0)) }
    context.follow(
      context.informer(.controllerRevisions), for: context.informer(.statefulSets),
      selector: DaemonSetController.selector
    ) { queue.add($0) }
    Self.followClaims(context, queue)
  }

  func run() async {
    await withDiscardingTaskGroup { group in
      group.addTask { await context.requeueAfterRaise(.statefulSets, in: queue) }
      await reconciler.run()
    }
    metrics.forgetAll()
  }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>,
    _ expectations: Expectations, _ pace: Pace, _ metrics: StatefulSetMetrics
  ) async throws {
    guard let object = context.informer(.statefulSets).get(key) else {
      metrics.forget(key)
      return expectations.forget(key)
    }
    let set = AnyObjectView(object)
    if try await PodAdoption.adopt(
      into: object, .statefulSets, selector: DaemonSetController.selector(of: object),
      isMember: { StatefulSetPlan.ordinal(of: $0, in: set.name) != nil }, context)
    {
      return
    }
    if try await RevisionPlan.adopt(into: object, .statefulSets, context) { return }
    let mayAct = try await PodCreation.isSettled(object, context, expectations)
    var pods: [PodView] = context.informer(.pods).list(index: ControllerContext.byController, set.uid).map(PodView.init)
    let current = object["status"]["currentRevision"].string ?? ""
    func revision(of pod: PodView) -> String? { StatefulSetPlan.revision(of: pod, in: set.name) }
    let (history, revisions): (RevisionPlan, [Value]) = try await RevisionPlan.make(
      for: set, .statefulSets, used: Set(pods.compactMap(revision) + [current]), context)
    if !set.isBeingDeleted, try await !history.carryOut(set, context) {
      return try await RevisionPlan.noteCollision(of: object, .statefulSets, context)
    }
    pods = history.relabeled(pods, as: history.currentName, revision: revision)
    let old: Value? = revisions.first { AnyObjectView($0).name == current }
    let version: KubernetesVersion = context.client.servedVersion.current
    let plan: StatefulSetPlan = pace.measure(key) {
      StatefulSetPlan.decide(
        set, pods: pods, update: history.currentName, hasCurrentRevision: old != nil, version: version, now: .now)
    }
    if version.has(.maxUnavailableStatefulSet) { metrics.note(plan, of: object) }
    // The status chooses the old template, and the cache may lack the status that this controller wrote last.
    if mayAct, current != history.currentName, plan.create.contains(where: { !$0.isNew }),
      try await !context.isCurrent(set, .statefulSets)
    {
      return
    }
    // The status tells of the pods that there are, whatever becomes of others.
    var failure: (any Error)?
    do {
      try await keepClaims(of: pods, reached: mayAct ? plan.reached : [], set, context)
      if mayAct {
        try await carryOut(plan, set, pods, old: old, update: history.currentName, context, expectations)
      } else {
        queue.add(key, after: Expectations.patience)
      }
    } catch {
      failure = error
    }
    let status: Value = failure?.leavesOutcomeUnknown == false ? plan.statusAfterRefusal : plan.status
    if status != object["status"] {
      var updated = object
      updated["status"] = status
      try await context.client.update(.statefulSets, updated, subresource: "status")
    }
    try await history.cleanUp(revisions, context)
    if let seconds = plan.checkAgainAfter { queue.add(key, after: .seconds(seconds)) }
    if let failure { throw failure }
  }

  /// Deletes, creates and relabels pods.
  ///
  /// - Parameters:
  ///   - old: the revision that the status calls current.
  ///   - update: the name of the template's revision.
  private static func carryOut(
    _ plan: StatefulSetPlan, _ set: AnyObjectView, _ pods: [PodView], old: Value?, update: String,
    _ context: ControllerContext, _ expectations: Expectations
  ) async throws {
    let key: ObjectKey = ObjectKey(set.object)
    func delete(_ names: [String]) async throws {
      try await PodCreation.delete(names, among: pods, of: set.object, key, context, expectations) {
        "Delete Pod \($0) in StatefulSet \(key.name) successful"
      }
    }
    for batch in plan.batches(in: set) {
      try await delete(batch.delete)
      var refusal: (any Error)?
      for creation in batch.create {
        let revision: Value? = creation.isNew ? .none : old
        let pod: Value = StatefulSetPlan.pod(
          of: set, creation.ordinal, template: revision.map(RevisionPlan.template) ?? set.object["spec"]["template"],
          revision: revision.map { AnyObjectView($0).name } ?? update)
        do {
          try await create(pod, in: set, context, expectations)
        } catch let error where !error.leavesOutcomeUnknown {
          refusal = error
        }
      }
      if let refusal { throw refusal }
    }
    try await delete(plan.delete.filter { !plan.recreate.contains($0) })
    for pod in pods where plan.reached.contains(pod.name) && !pod.isBeingDeleted {
      guard let labels: Value = StatefulSetPlan.missingLabels(of: pod, in: set.name), !plan.delete.contains(pod.name)
      else { continue }
      try await reporting("Update", pod: pod.name, in: set, context) {
        try await context.client.patch(
          .pods, namespace: pod.namespace, name: pod.name, .merge,
          ["metadata": ["uid": Value(pod.uid), "labels": labels]])
      }
    }
  }

  private static func create(
    _ pod: Value, in set: AnyObjectView, _ context: ControllerContext, _ expectations: Expectations
  ) async throws {
    let name: String = AnyObjectView(pod).name
    try await reporting("Create", pod: name, in: set, context) {
      for claim in StatefulSetPlan.claims(of: set, pod: name) {
        try await create(claim: claim, for: name, in: set, context)
      }
      try await expectations.create(pod, .pods, for: ObjectKey(set.object), context.client)
    }
  }

  /// Records the outcome of a step for a pod as an event of its set.
  static func reporting(
    _ verb: String, pod: String, in set: AnyObjectView, _ context: ControllerContext, _ step: () async throws -> Void
  ) async throws {
    let subject: String = "\(verb) Pod \(pod) in StatefulSet \(set.name)"
    do {
      try await step()
      context.events.record(set.object, .normal, reason: "Successful\(verb)", message: "\(subject) successful")
    } catch let error as StatusError where error.isTerminating {
      return
    } catch let error as StatusError where error.code == 409 {
      // A taken name or an outdated cache is no failure of the set. No event marks the end of either, so retry.
      throw error
    } catch {
      context.events.record(set.object, .warning, reason: "Failed\(verb)", message: "\(subject) failed error: \(error)")
      throw error
    }
  }
}
