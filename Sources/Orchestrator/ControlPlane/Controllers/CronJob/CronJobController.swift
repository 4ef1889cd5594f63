import KubeAPI
import KubeClient
import ZoneInfo

/// Carries out `CronJobPlan`s.
struct CronJobController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let expectations = Expectations()
    let schedules: PlanMemory<ScheduleMemory> = PlanMemory()
    reconciler = Reconciler(name: "cronjob", queue: queue, workers: 5, log: context.log) { key in
      try await Self.reconcile(key, context, queue, expectations, schedules)
    }
    context.informer(.cronJobs).addHandler { queue.add(ObjectKey($0.object)) }
    context.follow(context.informer(.jobs), for: context.informer(.cronJobs)) { queue.add($0) }
  }

  func run() async { await reconciler.run() }

  /// The offset of a named zone, by the machine's own time zone data.
  private static func offset(_ name: String?, _ time: Timestamp) -> Int64? {
    ZoneDatabase.machine.offset(of: name, at: time.secondsSinceEpoch)
  }

  static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>,
    _ expectations: Expectations, _ schedules: PlanMemory<ScheduleMemory>
  ) async throws {
    guard let object = context.informer(.cronJobs).get(key) else {
      schedules.forget(key)
      return expectations.forget(key)
    }
    let cron = AnyObjectView(object)
    let isSettled = try await expectations.areMet(key, in: context.informer(.jobs), selector: "", context.client)
    guard isSettled else { return queue.add(key, after: .seconds(1)) }
    let jobs: [JobView] = try await jobs(of: cron, context)
    var plan = CronJobPlan.decide(
      cron, jobs: jobs, memory: schedules.recall(cron), version: context.client.servedVersion.current, now: .now,
      offset: offset)
    schedules.keep(plan.memory, for: cron)
    if let seconds = plan.checkAgainAfter { queue.add(key, after: .seconds(seconds)) }
    // An old status would start a Job again that has run and is gone.
    if plan.create != nil, try await !context.isCurrent(cron, .cronJobs) { return }
    for event in plan.events { context.events.record(object, event) }
    var failure: (any Error)?
    if let job = plan.create {
      // Earlier Jobs may fill a quota, but one that can't be deleted doesn't stop the schedule.
      failure = await delete(plan.delete, among: jobs, of: object, key, context)
      if let error = await delete(plan.replace, among: jobs, of: object, key, context) { throw error }
      let name = AnyObjectView(job).name
      do {
        let made = try await expectations.create(job, .jobs, for: key, context.client)
        context.events.record(object, .normal, reason: "SuccessfulCreate", message: "Created job \(name)")
        plan.status["active"].append([
          "kind": "Job", "apiVersion": "batch/v1", "namespace": Value(key.namespace),
          "name": Value(name), "uid": made["metadata"]["uid"],
          "resourceVersion": made["metadata"]["resourceVersion"],
        ])
      } catch let error as StatusError
        where error.reason == .alreadyExists || error.isTerminating
      {
      } catch {
        context.events.record(object, .warning, reason: "FailedCreate", message: "Error creating job: \(error)")
        failure = error
        plan.status["lastScheduleTime"] = object["status"]["lastScheduleTime"]
      }
    }
    if plan.status != object["status"] {
      var updated = object
      updated["status"] = plan.status
      try await context.client.update(.cronJobs, updated, subresource: "status")
    }
    // Until the status has the newest time, only its Job shows that it has run.
    if plan.create == nil { failure = await delete(plan.delete, among: jobs, of: object, key, context) }
    if let failure { throw failure }
  }

  /// The CronJob's Jobs. An active Job that the cache lacks is read again, or a second Job might start beside it.
  private static func jobs(of cron: AnyObjectView, _ context: ControllerContext) async throws -> [JobView] {
    var jobs: [JobView] = context.informer(.jobs).list(index: ControllerContext.byController, cron.uid)
      .map(JobView.init)
    let cached: Set<String?> = Set(jobs.map(\.uid))
    for known in cron.object["status"]["active"].elements where !cached.contains(known["uid"].string) {
      guard let name = known["name"].string,
        let job = try await context.findCurrent(.jobs, namespace: cron.namespace, name: name).map(JobView.init),
        job.uid == known["uid"].string, job.controllerUID == cron.uid || job.controllerUID == nil && !job.isFinished
      else { continue }
      jobs.append(job)
    }
    return jobs
  }

  /// - Returns: the last error.
  private static func delete(
    _ names: [String], among jobs: [JobView], of object: Value, _ key: ObjectKey, _ context: ControllerContext
  ) async -> (any Error)? {
    var failure: (any Error)?
    for name in names {
      guard let uid = jobs.first(where: { $0.name == name })?.uid else { continue }
      do {
        try await context.client.delete(
          .jobs, namespace: key.namespace, name: name, uid: uid, propagation: "Background")
        context.events.record(object, .normal, reason: "SuccessfulDelete", message: "Deleted job \(name)")
      } catch let error as StatusError where error.code == 404 {
      } catch {
        context.events.record(object, .warning, reason: "FailedDelete", message: "Deleted job: \(error)")
        failure = error
      }
    }
    return failure
  }
}
