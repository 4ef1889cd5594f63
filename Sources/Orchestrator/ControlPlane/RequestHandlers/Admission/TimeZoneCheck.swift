import KubeAPI
import KubeSchema
import ZoneInfo

extension Admission {
  /// Lets rules and policies name the time zones of which the machine has data.
  static func lendTimeZones() {
    useTimeZones { name, seconds in
      ZoneDatabase.machine.offset(of: name, at: seconds).map { Int($0) }
    }
  }

  /// Refuses a CronJob in a time zone of which the machine has no data: it would never run.
  ///
  /// - Throws: 422, as for what is wrong with the job itself.
  static func checkTimeZone(of job: Value, _ resource: ResourceDefinition) throws(StatusError) {
    guard resource.groupResource == GroupResource(group: "batch", resource: "cronjobs"),
      let zone = job["spec"]["timeZone"].string, ZoneDatabase.machine.offset(of: zone, at: 0) == nil
    else { return }
    throw .invalid(
      resource.kind, name: job["metadata"]["name"].string ?? "",
      [.invalid(FieldPath("spec.timeZone"), .string(zone), "unknown time zone \(zone)")])
  }
}
