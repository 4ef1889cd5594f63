import KubeAPI
import KubeClient

extension User {
  /// Creates a CronJob that is almost never due. A later visit gives it a schedule whose earlier times must not run.
  func editSchedule() async throws {
    var template: Value = Manifest.workload("edited", pod: Manifest.podSpec(ends: true), ["completions": 1])
    template["metadata"].remove("name")
    let cron: Value = Manifest.object("edited", ["schedule": "7 7 29 2 *", "timeZone": "UTC", "jobTemplate": template])
    guard let found: AnyObjectView = find(.cronJobs, cron) else { return try await toggle(.cronJobs, cron) }
    try await client.patch(
      .cronJobs, namespace: namespace, name: found.name, .merge, ["spec": ["schedule": "* * * * *"]])
  }
}
