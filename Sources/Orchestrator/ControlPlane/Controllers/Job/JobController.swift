import KubeAPI
import KubeClient
import Primitives

/// Carries out `JobPlan`s.
struct JobController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let expectations = Expectations()
    let pace = Pace()
    let backoffs: PlanMemory<JobBackoff> = PlanMemory()
    reconciler = Reconciler(name: "job", queue: queue, workers: 5, log: context.log) { key in
      // Whatever keeps others' pods from being released is no reason to leave the Job alone.
      var refusal: (any Error)?
      do { try await Self.releaseStrangers(to: key, context) } catch { refusal = error }
      try await Self.reconcile(key, context, queue, expectations, pace, backoffs)
      if let refusal { throw refusal }
    }
    context.informer(.jobs).addHandler { queue.add(ObjectKey($0.object), after: pace.pause(after: $0)) }
    context.informer(.namespaces).addHandler { change in
      let namespace = AnyObjectView(change.object)
      guard namespace.isBeingDeleted else { return }
      for job in context.informer(.jobs).list(index: ControllerContext.byNamespace, namespace.name) {
        queue.add(ObjectKey(job))
      }
    }
    context.follow(context.informer(.pods), for: context.informer(.jobs), selector: DaemonSetController.selector) {
      queue.add($0, after: pace.pause(of: $0))
    }
    context.informer(.pods).addHandler { change in
      let pod = AnyObjectView(change.object)
      // An orphan is still held, and so is the pod of a Job whose name another has got.
      if let name = Self.trackingJob(of: pod) {
        let job = context.informer(.jobs).get(namespace: pod.namespace, name: name).map(AnyObjectView.init)
        if let job, job.uid == pod.controllerUID { return }
        queue.add(ObjectKey(namespace: pod.namespace, name: name))
      }
    }
  }

  func run() async { await reconciler.run() }

  /// The Job that holds a pod until it is counted, or held it before it was orphaned; nil for one that is free to go.
  static func trackingJob(of pod: AnyObjectView) -> String? {
    guard pod.finalizers.contains(JobPlan.finalizer) else { return nil }
    if let owner = pod.controller { return owner.kind == "Job" && owner.apiVersion == "batch/v1" ? owner.name : nil }
    // A manual selector's pods lack the label. No Job has the empty name, so such an orphan is released.
    return pod.labels["batch.kubernetes.io/job-name"].string ?? ""
  }

  static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>,
    _ expectations: Expectations, _ pace: Pace, _ backoffs: PlanMemory<JobBackoff> = PlanMemory()
  ) async throws {
    guard let object = context.informer(.jobs).get(key) else {
      pace.forget(key)
      backoffs.forget(key)
      expectations.forget(key)
      return
    }
    if isLeaving(key.namespace, context) { return try await releaseAll(of: object, context) }
    let job = JobView(object)
    if job.isManagedElsewhere { return }
    if !job.isFinished,
      try await PodAdoption.adopt(
        into: object, .jobs, selector: DaemonSetController.selector(of: object),
        holding: JobPlan.finalizer, context)
    {
      return
    }
    let mayAct = try await PodCreation.isSettled(object, context, expectations)
    let (pods, plan) = pace.measure(key) {
      let pods = context.informer(.pods).list(index: ControllerContext.byController, job.uid).map(PodView.init)
      return (pods, JobPlan.decide(job, pods: pods, hasAllPods: mayAct, backoff: backoffs.recall(job), now: .now))
    }
    backoffs.keep(plan.backoff, for: job)
    // Counts are written before the pods that they count may go.
    if plan.status != object["status"] {
      var updated = object
      updated["status"] = plan.status
      try await context.client.update(.jobs, updated, subresource: "status")
    } else if mayAct, !plan.create.isEmpty, try await !context.isCurrent(job, .jobs) {
      // An old status lacks the successes of pods that were released since.
      return
    }
    for event in plan.events { context.events.record(object, event) }
    if let seconds = plan.checkAgainAfter { queue.add(key, after: .seconds(seconds)) }
    let released: Set<String> = Set(plan.release)
    let refusal: StatusError? = try await release(each: pods.filter { released.contains($0.name) }, context)
    if mayAct {
      try await scale(job, pods, by: plan, context, expectations)
    } else {
      queue.add(key, after: Expectations.patience)
    }
    if let refusal { throw refusal }
  }

  private static func scale(
    _ job: JobView, _ pods: [PodView], by plan: JobPlan, _ context: ControllerContext, _ expectations: Expectations
  ) async throws {
    let (object, key): (Value, ObjectKey) = (job.object, ObjectKey(job.object))
    // A surplus pod may have ended since the cache saw it, and must then be counted.
    var dropped: Set<String> = Set(plan.drop)
    for pod in pods where dropped.contains(pod.name) {
      if try await !release(pod.object, ifUnchanged: true, context) { dropped.remove(pod.name) }
    }
    try await PodCreation.delete(
      plan.delete + plan.drop.filter(dropped.contains), among: pods, of: object, key, context, expectations)
    let earlier = JobDecision.byIndex(pods, of: job)
    do {
      try await PodCreation.create(
        plan.create.map { index in
          JobPods.pod(of: job, index: index, pods: index.flatMap { earlier[$0] } ?? [])
        }, of: object, key, context, expectations)
    } catch let error as StatusError where error.isTerminating {}
  }

  /// Takes the finalizer from a pod.
  ///
  /// - Returns: false if the cached pod is outdated, so that an event follows.
  @discardableResult
  private static func release(_ pod: Value, ifUnchanged: Bool = false, _ context: ControllerContext) async throws
    -> Bool
  {
    let view = AnyObjectView(pod)
    guard view.finalizers.contains(JobPlan.finalizer) else { return true }
    var metadata: Value = ["uid": Value(view.uid), "$deleteFromPrimitiveList/finalizers": [Value(JobPlan.finalizer)]]
    if ifUnchanged { metadata["resourceVersion"] = Value(view.resourceVersion) }
    do {
      try await context.client.patch(
        .pods, namespace: view.namespace, name: view.name, .strategicMerge, ["metadata": metadata])
    } catch let error as StatusError where error.isObjectOutdated { return false }
    return true
  }

  /// A pod whose update is refused, as by a webhook, holds up neither the other pods nor the Job.
  ///
  /// - Returns: the last refusal.
  private static func release(
    each pods: [PodView], ifUnchanged: Bool = false, _ context: ControllerContext
  ) async throws -> StatusError? {
    var refusal: StatusError?
    for pod in pods {
      do {
        try await release(pod.object, ifUnchanged: ifUnchanged, context)
      } catch let error as StatusError where error.code <= 500 && error.code != 429 { refusal = error }
    }
    return refusal
  }

  private static func isLeaving(_ namespace: String, _ context: ControllerContext) -> Bool {
    context.informer(.namespaces).get(name: namespace).map { AnyObjectView($0).isBeingDeleted } ?? false
  }

  /// In a namespace that is being deleted pods go first, and no successor comes that a pod could be held for.
  private static func releaseAll(of job: Value, _ context: ControllerContext) async throws {
    for pod in context.informer(.pods).list(index: ControllerContext.byController, AnyObjectView(job).uid) {
      try await release(pod, context)
    }
  }

  /// A Job that is gone counts no more: its pods are free to go, though another may have got its name.
  private static func releaseStrangers(to key: ObjectKey, _ context: ControllerContext) async throws {
    let job = context.informer(.jobs).get(key)
    let uid = job.map { AnyObjectView($0).uid }
    // Orphans that the Job may adopt are still to be counted.
    let selector: LabelSelector? = job.map(JobView.init).flatMap {
      $0.isFinished || $0.isBeingDeleted || $0.isManagedElsewhere ? nil : DaemonSetController.selector(of: $0.object)
    }
    let strangers: [PodView] = context.informer(.pods)
      .unordered(index: ControllerContext.byTrackingJob, "\(key.namespace)/\(key.name)").map(PodView.init)
      .filter { pod in
        pod.controllerUID.map { $0 != uid } ?? (pod.isBeingDeleted || selector?.matches(pod.labels) != true)
      }
    // Another Job may have adopted an orphan since the cache saw it.
    if let refusal = try await release(each: strangers, ifUnchanged: true, context) { throw refusal }
  }
}
