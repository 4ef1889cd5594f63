import KubeAPI

/// What a CronJob's controller does next: the Jobs to start, to end and to forget.
///
/// Source: Kubernetes, "CronJob".
struct CronJobPlan: Equatable {
  var create: Value?
  /// Running Jobs that the new one replaces.
  var replace: [String] = []
  /// Finished Jobs that the history has no room for.
  var delete: [String] = []
  var status: Value = [:]
  var events: [PlanEvent] = []
  /// Seconds until the next time of the schedule.
  var checkAgainAfter: Int64?
  /// What the CronJob's next plan starts from.
  var memory: ScheduleMemory?

  static let scheduledKey = "batch.kubernetes.io/cronjob-scheduled-timestamp"
  /// More missed times than these are told of. Source: Kubernetes, "Job delays".
  private static let mostMissed = 100
  /// The machines' clocks may differ by so much.
  private static let clockSkew: Duration = .seconds(300)

  /// - Parameters:
  ///   - jobs: those that the CronJob controls.
  ///   - memory: the previous plan's.
  ///   - offset: seconds east of Greenwich at a moment in a named zone (nil: the controllers' own).
  static func decide(
    _ cron: AnyObjectView, jobs: [JobView], memory: ScheduleMemory? = nil, version: KubernetesVersion = .oldest,
    now: Timestamp, offset: (_ zone: String?, Timestamp) -> Int64?
  ) -> CronJobPlan {
    var plan = CronJobPlan(status: cron.object["status"].isNull ? [:] : cron.object["status"])
    plan.memory = ScheduleMemory(cron, after: memory, now: now)
    plan.forget(cron, jobs)
    plan.observe(cron, jobs)
    guard !cron.isBeingDeleted else { return plan }
    let text: String = cron.object["spec"]["schedule"].string ?? ""
    let (inlineZone, fields): (String?, String) = splitZone(from: text)
    let zone: String? = inlineZone ?? cron.object["spec"]["timeZone"].string
    guard offset(zone, now) != nil else {
      plan.events.append(
        PlanEvent(
          isWarning: true, reason: "UnknownTimeZone",
          message: "invalid timeZone: \(quoted(zone ?? "")): unknown time zone \(zone ?? "")"))
      return plan
    }
    guard cron.object["spec"]["suspend"] != true else { return plan }
    if inlineZone != nil {
      plan.events.append(
        PlanEvent(
          isWarning: true, reason: "UnsupportedSchedule",
          message: "CRON_TZ or TZ used in schedule \(quoted(text)) is not officially supported; use timeZone"))
    }
    do throws(CronSchedule.Failure) {
      let schedule = try CronSchedule(fields)
      plan.start(cron, jobs, schedule, version, now) { offset(zone, $0) ?? 0 }
    } catch {
      plan.events.append(
        PlanEvent(
          isWarning: true, reason: "UnparseableSchedule",
          message: "unparseable schedule: \(quoted(text)) : \(error.description)"))
    }
    return plan
  }

  /// New CronJobs can't name a zone in their schedule, but a cluster that came from Kubernetes may have old ones.
  private static func splitZone(from schedule: String) -> (zone: String?, fields: String) {
    guard let prefix = ["TZ=", "CRON_TZ="].first(where: schedule.hasPrefix) else { return (nil, schedule) }
    let rest: Substring = schedule.dropFirst(prefix.count)
    return (String(rest.prefix { $0 != " " }), String(rest.drop { $0 != " " }))
  }

  /// Keeps the list of running Jobs, and when one last succeeded. What somebody started by hand isn't on the list: no
  /// policy holds for it.
  private mutating func observe(_ cron: AnyObjectView, _ jobs: [JobView]) {
    var active: [Value] = []
    for job in jobs {
      let known = cron.object["status"]["active"].elements.first { $0["uid"].string == job.uid }
      if !job.isFinished {
        if known != nil || !job.annotations[Self.scheduledKey].isNull {
          active.append(known ?? Self.reference(to: job))
        } else {
          events.append(
            PlanEvent(
              isWarning: true, reason: "UnexpectedJob",
              message: "Saw a job that the controller did not create or forgot: \(job.name)"))
        }
        continue
      }
      if known != nil, !delete.contains(job.name) {
        let end = job.condition("Complete")?["status"] == "True" ? "Complete" : "Failed"
        events.append(
          PlanEvent(
            reason: "SawCompletedJob", message: "Saw completed job: \(job.name), condition: \(end)")
        )
      }
      if let time = job.object["status"]["completionTime"].timestamp,
        time > status["lastSuccessfulTime"].timestamp ?? .distantPast
      {
        status["lastSuccessfulTime"] = Value(time)
      }
    }
    let uids = Set(jobs.map(\.uid))
    for known in cron.object["status"]["active"].elements where !uids.contains(known["uid"].string ?? "") {
      let name = known["name"].string ?? ""
      events.append(PlanEvent(reason: "MissingJob", message: "Active job went missing: \(name)"))
    }
    status["active"] = active.isEmpty ? .null : .array(active)
  }

  private static func reference(to job: JobView) -> Value {
    [
      "kind": "Job", "apiVersion": "batch/v1", "namespace": Value(job.namespace),
      "name": Value(job.name), "uid": Value(job.uid),
      "resourceVersion": Value(job.resourceVersion),
    ]
  }

  private mutating func forget(_ cron: AnyObjectView, _ jobs: [JobView]) {
    for (type, key, standard) in [
      ("Complete", "successfulJobsHistoryLimit", Int64(3)), ("Failed", "failedJobsHistoryLimit", 1),
    ] {
      let limit = cron.object["spec"][key].integer ?? standard
      let ended = jobs.filter { $0.condition(type)?["status"] == "True" }
        .sorted {
          ($0.startTime?.secondsSinceEpoch ?? .max, $0.name) < ($1.startTime?.secondsSinceEpoch ?? .max, $1.name)
        }
      delete += ended.dropLast(Int(min(limit, Int64(ended.count)))).filter { !$0.isBeingDeleted }.map(\.name)
    }
  }

  private mutating func start(
    _ cron: AnyObjectView, _ jobs: [JobView], _ schedule: CronSchedule, _ version: KubernetesVersion, _ now: Timestamp,
    _ offset: (Timestamp) -> Int64
  ) {
    let start = cron.object["status"]["lastScheduleTime"].timestamp ?? cron.creationTime
    guard let next = schedule.next(after: now, since: start, offset: offset) else {
      // The 31st of February: well written, and never there. The words are Kubernetes'.
      events.append(
        PlanEvent(
          isWarning: true, reason: "InvalidSchedule",
          message: "invalid schedule: \(cron.object["spec"]["schedule"].string ?? "") : "
            + "time difference between two schedules is less than 1 second"))
      return
    }
    // The times up to `start` may have run, and none runs twice.
    if let start, start.since(now) > Self.clockSkew {
      events.append(
        PlanEvent(
          isWarning: true, reason: "ClockSetBack",
          message:
            "The CronJob was created or last ran at \(start), which is in the future. No Job starts before then; "
            + "if the clock is right now, recreate the CronJob"))
    }
    checkAgainAfter = max(1, next.since(now).components.seconds)
    let (due, missed) = lastTime(cron, schedule, now, offset)
    memory?.pendingTime = next
    guard let due, due > memory?.editTime ?? .distantPast else { return }
    memory?.pendingTime = due
    if missed > Self.mostMissed {
      events.append(
        PlanEvent(
          isWarning: true, reason: "TooManyMissedTimes",
          message: "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or "
            + "check clock skew"))
    }
    let name = "\(cron.name)-\(due.secondsSinceEpoch / 60)"
    // It was started, and the status that would say so was not written.
    if let job: JobView = jobs.first(where: { $0.name == name }) {
      status["lastScheduleTime"] = Value(due)
      // `observe` has missed a Job without the annotation.
      if version.has(.cronJobAdoption), !job.isFinished,
        !status["active"].elements.contains(where: { $0["uid"].string == job.uid })
      {
        status["active"].append(Self.reference(to: job))
      }
      return
    }
    let running = status["active"].elements.compactMap { $0["name"].string }
    switch cron.object["spec"]["concurrencyPolicy"].string {
    case "Forbid" where !running.isEmpty:
      events.append(
        PlanEvent(
          reason: "JobAlreadyActive",
          message: "Not starting job because prior execution is running and concurrency policy is "
            + "Forbid"))
      return
    case "Replace":
      replace = running
      // They don't go missing: they are deleted here.
      status["active"] = .null
    default: break
    }
    // In the CronJob's own time zone, where it has one; else in UTC, wherever the controllers run.
    let zone = cron.object["spec"]["timeZone"].isNull ? 0 : offset(due)
    create = Self.job(of: cron, name: name, due: Self.text(of: due, offset: zone))
    status["lastScheduleTime"] = Value(due)
  }

  /// The newest time of the schedule that has come, since the last one that was seen to.
  private func lastTime(
    _ cron: AnyObjectView, _ schedule: CronSchedule, _ now: Timestamp,
    _ offset: (Timestamp) -> Int64
  ) -> (time: Timestamp?, missed: Int) {
    var begin =
      cron.object["status"]["lastScheduleTime"].timestamp ?? cron.creationTime ?? now
    // The periods of `@every` count from here.
    var origin: Timestamp = begin
    if let deadline = cron.object["spec"]["startingDeadlineSeconds"].integer, now.since(begin) > .seconds(deadline) {
      begin = now.adding(.seconds(-deadline))
      // Kubernetes always counts from the deadline, and so never runs a period that is longer than the deadline.
      if let first = schedule.next(after: begin, offset: offset), first <= now { origin = begin }
    }
    let missed: Int = Self.count(schedule, after: begin, until: now, offset)
    // After a long sleep only the last day's times are looked at: of all that was missed one counts.
    let window = now.adding(.seconds(-86_400))
    if begin < window, let recent = schedule.next(after: window, since: origin, offset: offset), recent <= now {
      begin = window
    }
    var last: Timestamp?
    while let next = schedule.next(after: last ?? begin, since: origin, offset: offset), next <= now { last = next }
    return (last, missed)
  }

  /// How many times of a schedule there are, if all are as far apart as the first two.
  private static func count(
    _ schedule: CronSchedule, after begin: Timestamp, until end: Timestamp, _ offset: (Timestamp) -> Int64
  ) -> Int {
    guard let first = schedule.next(after: begin, offset: offset), first <= end,
      let second = schedule.next(after: first, offset: offset)
    else { return 0 }
    return Int(end.since(first).components.seconds / max(1, second.since(first).components.seconds)) + 1
  }

  /// RFC 3339 in a zone.
  ///
  /// - Parameter offset: seconds east of Greenwich.
  private static func text(of time: Timestamp, offset: Int64) -> String {
    let text = time.adding(.seconds(offset)).description
    guard offset != 0 else { return text }
    func two(_ number: Int64) -> String { number < 10 ? "0\(number)" : "\(number)" }
    let minutes = abs(offset) / 60
    return "\(text.dropLast())\(offset < 0 ? "-" : "+")\(two(minutes / 60)):\(two(minutes % 60))"
  }

  private static func job(of cron: AnyObjectView, name: String, due: String) -> Value {
    let template = cron.object["spec"]["jobTemplate"]
    var metadata: Value = ["name": Value(name), "namespace": Value(cron.namespace)]
    for part in ["labels", "annotations"] where !template["metadata"][part].isEmpty {
      metadata[part] = template["metadata"][part]
    }
    metadata["annotations"][scheduledKey] = Value(due)
    metadata["ownerReferences"] = [OwnerReference(controller: cron.object).value]
    return [
      "kind": "Job", "apiVersion": "batch/v1", "metadata": metadata, "spec": template["spec"],
    ]
  }
}

private func quoted(_ text: String) -> String { "\"\(text)\"" }
