import KubeAPI

/// Events exist in two groups with different names for the same things. They are stored as v1, so
/// both groups see every event.
package enum EventConversion {
  /// Field of events.k8s.io/v1, field of v1.
  private static let renamed = [
    ("note", "message"),
    ("regarding", "involvedObject"),
    ("reportingController", "reportingComponent"),
    ("deprecatedSource", "source"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedCount", "count"),
  ]

  @Sendable package static func toCore(_ event: Value) -> Value {
    convert(event, apiVersion: "v1", names: renamed)
  }

  @Sendable package static func fromCore(_ event: Value) -> Value {
    var event = event
    // Only v1 keeps these where they are empty.
    for name in ["reportingComponent", "reportingInstance"] where event[name] == "" { event.remove(name) }
    return convert(event, apiVersion: "events.k8s.io/v1", names: renamed.map { ($1, $0) })
  }

  private static func convert(
    _ event: Value, apiVersion: String, names: [(from: String, to: String)]
  ) -> Value {
    var result = Value.Object()
    for member in event.members {
      let name = names.first { $0.from == member.key }?.to ?? member.key
      result.set(name, to: member.key == "apiVersion" ? Value(apiVersion) : member.value)
    }
    return .object(result)
  }
}
