import KubeAPI
import KubeSchema

/// Events are reports; they are checked little and never lead to anything.
struct EventStrategy: ResourceStrategy {
  let allowsCreateOnUpdate: Bool = true

  /// Kubernetes always sends these, and clients read `source.component` without a check.
  func prepareForCreate(_ event: inout Value) {
    event.setDefault("source", to: [:])
    event.setDefault("reportingComponent", to: "")
    event.setDefault("reportingInstance", to: "")
  }

  func prepareForUpdate(_ event: inout Value, from old: Value) { prepareForCreate(&event) }

  /// Recorders name an event after its object, which may be `system:node`.
  func nameProblems(_ name: String, isPrefix: Bool) -> [String] { Names.pathSegmentProblems(name) }

  func validate(_ event: Value) -> [FieldError] {
    var validation: PodValidation = PodValidation()
    validation.validateNamespace(ofEvent: event, about: event["involvedObject"])
    // The first release sends `eventTime` beside `firstTimestamp`, without the fields that go with the former.
    if !event["eventTime"].isNull, event["firstTimestamp"].isNull {
      validation.validateReport(event, controller: "reportingComponent", message: "message")
    }
    return validation.errors.all
  }
}

/// Events as `events.k8s.io` serves them. An update there can only continue an event's series.
struct RegardingEventStrategy: ResourceStrategy {
  let allowsCreateOnUpdate: Bool = true

  /// Fields with their names in the core API, which errors use.
  private static let deprecated: [(field: String, shown: String)] = [
    ("deprecatedFirstTimestamp", "firstTimestamp"), ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedCount", "count"), ("deprecatedSource", "source"),
  ]
  private static let immutable: [(field: String, shown: String)] =
    deprecated + [("regarding", "involvedObject"), ("note", "message")]
    + ["reason", "type", "eventTime", "action", "related", "reportingController", "reportingInstance"].map { ($0, $0) }

  func applyDefaults(_ event: inout Value) { event.setDefault("deprecatedSource", to: [:]) }

  func validate(_ event: Value) -> [FieldError] {
    var validation: PodValidation = PodValidation()
    validation.validateReport(event, controller: "reportingController", message: "note")
    validation.errors += seriesProblems(event["series"])
    validation.require(["eventTime"], of: event, .root)
    if event["type"] != "Normal", event["type"] != "Warning" {
      validation.errors.append(.invalid(FieldPath("type"), "", "has invalid value: \(event["type"].string ?? "")"))
    }
    for (field, shown) in Self.deprecated where !event[field].isUnset {
      validation.errors.append(.invalid(FieldPath(shown), "", "needs to be unset"))
    }
    validation.validateNamespace(ofEvent: event, about: event["regarding"])
    return validation.errors.all
  }

  func validateUpdate(_ event: Value, from old: Value) -> [FieldError] {
    var errors: [FieldError] = seriesProblems(event["series"])
    for (field, shown) in Self.immutable where !event[field].isUnset || !old[field].isUnset {
      // Clients may write the same time with other digits.
      if field == "eventTime", event[field].timestamp?.microDescription == old[field].timestamp?.microDescription {
        continue
      }
      errors += SelectorValidation.validateImmutable(event[field], old[field], FieldPath(shown))
    }
    return errors
  }

  private func seriesProblems(_ series: Value) -> [FieldError] {
    if series.isNull { return [] }
    var errors: [FieldError] = []
    if series["count"].integer ?? 0 < 2 {
      errors.append(.invalid(FieldPath("series.count"), "", "should be at least 2"))
    }
    if series["lastObservedTime"].isNull { errors.append(.required(FieldPath("series.lastObservedTime"))) }
    return errors
  }
}

extension PodValidation {
  private static let eventFieldBytes: Int = 128
  private static let eventMessageBytes: Int = 1024

  /// An event about a cluster-scoped object belongs in `default`, and any other in its object's namespace. Events with
  /// an `eventTime` have more freedom.
  fileprivate mutating func validateNamespace(ofEvent event: Value, about object: Value) {
    let (own, involved): (Value, Value) = (event["metadata"]["namespace"], object["namespace"].asText)
    if own == (involved.isEmpty ? "default" : involved) { return }
    if !event["eventTime"].isNull, !involved.isEmpty || own == "kube-system" { return }
    errors.append(.invalid(FieldPath("involvedObject.namespace"), involved, "does not match event.namespace"))
  }

  /// Validates the fields that go with `eventTime`. Two of them have another name in each API.
  fileprivate mutating func validateReport(_ event: Value, controller: String, message: String) {
    require([controller, "reportingInstance", "reason", "action"], of: event, .root)
    check(event[controller], FieldPath(controller), rule: Names.qualifiedNameProblems)
    for field in ["reportingInstance", "action", "reason", message] {
      let limit: Int = field == message ? Self.eventMessageBytes : Self.eventFieldBytes
      if event[field].string?.utf8.count ?? 0 > limit {
        errors.append(
          .invalid(FieldPath(field == message ? "message" : field), "", "can have at most \(limit) characters"))
      }
    }
  }
}
