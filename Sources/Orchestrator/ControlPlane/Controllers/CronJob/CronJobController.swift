import KubeAPI
import KubeClient
import ZoneInfo

/// Carries out `CronJobPlan`s.
struct CronJobController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let expectations = Expectations()
    reconciler = Reconciler(name: "cronjob", queue: queue, workers: 5, log: context.log) { key in
      try await Self.reconcile(key, context, queue, expectations)
    }
    context.informer(.cronJobs).addHandler { queue.add(ObjectKey($0.object)) }
    context.informer(.jobs).addHandler { change in
      let job = AnyObjectView(change.object)
      guard let owner = job.controller, owner.kind == "CronJob" else { return }
      queue.add(ObjectKey(namespace: job.namespace, name: owner.name))
    }
  }

  func run() async { await reconciler.run() }

  /// The offset of a named zone, by the machine's own time zone data.
  private static func offset(_ name: String?, _ time: Timestamp) -> Int64? {
    ZoneDatabase.machine.offset(of: name, at: time.secondsSinceEpoch)
  }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>,
    _ expectations: Expectations
  ) async throws {
    guard let object = context.informer(.cronJobs).get(key) else { return expectations.forget(key) }
    let cron = AnyObjectView(object)
    let isSettled = try await expectations.areMet(key, in: context.informer(.jobs), selector: "", context.client)
    guard isSettled else { return queue.add(key, after: .seconds(1)) }
    let jobs = context.informer(.jobs).list(index: ControllerContext.byController, cron.uid).map(JobView.init)
    var plan = CronJobPlan.decide(cron, jobs: jobs, now: .now, offset: offset)
    // An old status would start a Job again that has run and is gone.
    if plan.create != nil, try await !context.isCurrent(cron, .cronJobs) { return }
    for event in plan.events { note(object, event, context) }
    // Until the status has the newest time, only its Job shows that it has run. Earlier Jobs may fill a quota.
    let (early, late): ([String], [String]) = plan.create == nil ? ([], plan.delete) : (plan.delete + plan.replace, [])
    try await delete(early, among: jobs, of: object, key, context)
    if let job = plan.create {
      let name = AnyObjectView(job).name
      do {
        let made = try await expectations.create(job, .jobs, for: key, context.client)
        note(
          object, JobPlan.Event(reason: "SuccessfulCreate", message: "Created job \(name)"),
          context)
        plan.status["active"].append([
          "kind": "Job", "apiVersion": "batch/v1", "namespace": Value(key.namespace),
          "name": Value(name), "uid": made["metadata"]["uid"],
          "resourceVersion": made["metadata"]["resourceVersion"],
        ])
      } catch let error as StatusError
        where error.reason == .alreadyExists || error.isTerminating
      {
      } catch {
        note(
          object,
          JobPlan.Event(
            isWarning: true, reason: "FailedCreate", message: "Error creating job: \(error)"),
          context)
        throw error
      }
    }
    if let seconds = plan.checkAgainAfter { queue.add(key, after: .seconds(seconds)) }
    if plan.status != object["status"] {
      var updated = object
      updated["status"] = plan.status
      try await context.client.update(.cronJobs, updated, subresource: "status")
    }
    try await delete(late, among: jobs, of: object, key, context)
  }

  private static func delete(
    _ names: [String], among jobs: [JobView], of object: Value, _ key: ObjectKey, _ context: ControllerContext
  ) async throws {
    for name in names {
      guard let uid = jobs.first(where: { $0.name == name })?.uid else { continue }
      do {
        try await context.client.delete(
          .jobs, namespace: key.namespace, name: name, uid: uid, propagation: "Background")
        note(
          object, JobPlan.Event(reason: "SuccessfulDelete", message: "Deleted job \(name)"),
          context)
      } catch let error as StatusError where error.code == 404 {}
    }
  }

  private static func note(
    _ object: Value, _ event: JobPlan.Event, _ context: ControllerContext
  ) {
    context.events.record(
      object, event.isWarning ? .warning : .normal, reason: event.reason, message: event.message)
  }
}
