import KubeAPI
import KubeSchema

// HorizontalPodAutoscaler, in its newest version and in the first. Source: Kubernetes, "Horizontal Pod Autoscaling".

/// The rules that hold where an autoscaler's `behavior` says nothing.
public enum AutoscalerBehavior {
  public static let scaleUp: Value = [
    "stabilizationWindowSeconds": 0, "selectPolicy": "Max",
    "policies": [
      ["type": "Pods", "value": 4, "periodSeconds": 15], ["type": "Percent", "value": 100, "periodSeconds": 15],
    ],
  ]
  /// Its window is the controller's, five minutes.
  public static let scaleDown: Value = [
    "selectPolicy": "Max", "policies": [["type": "Percent", "value": 100, "periodSeconds": 15]],
  ]
}

struct HorizontalPodAutoscalerStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  var hasGeneration: Bool { version.has(.hpaGeneration) }
  let hasStatus = true

  /// The member in which each kind of metric is described.
  private static let sources = [
    "Resource": "resource", "ContainerResource": "containerResource", "Pods": "pods", "Object": "object",
    "External": "external",
  ]

  func applyDefaults(_ autoscaler: inout Value) {
    autoscaler["spec"].setDefault("minReplicas", to: 1)
    if autoscaler["spec"]["metrics"].isEmpty { autoscaler["spec"]["metrics"] = [Self.cpu(utilization: 80)] }
    guard !autoscaler["spec"]["behavior"].isNull else { return }
    for (direction, standard) in [("scaleUp", AutoscalerBehavior.scaleUp), ("scaleDown", AutoscalerBehavior.scaleDown)]
    {
      for member in standard.members {
        autoscaler["spec"]["behavior"][direction].setDefault(member.key, to: member.value)
      }
    }
  }

  static func cpu(utilization: Int64) -> Value {
    [
      "type": "Resource",
      "resource": ["name": "cpu", "target": ["type": "Utilization", "averageUtilization": Value(utilization)]],
    ]
  }

  func validateStatusUpdate(_ autoscaler: Value, from old: Value) -> [FieldError] {
    StatusCounts.validate(autoscaler["status"], ["currentReplicas", "desiredReplicas"])
  }

  func validate(_ autoscaler: Value) -> [FieldError] {
    let spec = autoscaler["spec"]
    let path = FieldPath("spec")
    var errors = FieldErrors()
    let least = spec["minReplicas"].integer ?? 1
    let most = spec["maxReplicas"].integer ?? 0
    let floor: Int64 = version.has(.hpaScaleToZero) ? 0 : 1
    if least < floor {
      errors.append(
        .invalid(path.child("minReplicas"), spec["minReplicas"], "must be greater than or equal to \(floor)"))
    }
    if most < 1 {
      errors.append(.invalid(path.child("maxReplicas"), .integer(most), "must be greater than 0"))
    }
    if most < least {
      errors.append(
        .invalid(path.child("maxReplicas"), .integer(most), "must be greater than or equal to `minReplicas`"))
    }
    errors += Self.validate(reference: spec["scaleTargetRef"], isScaled: true, path.child("scaleTargetRef"))
    for (index, metric) in spec["metrics"].elements.enumerated() {
      errors += Self.validate(metric: metric, path.child("metrics").index(index))
    }
    if least == 0, !spec["metrics"].elements.contains(where: { $0["type"] == "Object" || $0["type"] == "External" }) {
      errors.append(
        .forbidden(
          path.child("metrics"),
          "must specify at least one Object or External metric to support scaling to zero replicas"))
    }
    for direction in ["scaleUp", "scaleDown"] where !spec["behavior"][direction].isNull {
      errors += Self.validate(rules: spec["behavior"][direction], path.child("behavior", direction))
    }
    return errors.all
  }

  /// - Parameter isScaled: the object is the one to scale. Of the core group only ReplicationControllers can be.
  private static func validate(reference: Value, isScaled: Bool, _ path: FieldPath) -> [FieldError] {
    var validation = PodValidation()
    for key in ["kind", "name"] {
      validation.required(reference[key], path.child(key), rule: Names.pathSegmentProblems)
    }
    validation.check(reference["apiVersion"], path.child("apiVersion")) { text in
      let parts = text.split(separator: "/", omittingEmptySubsequences: false)
      if parts.count > 2 { return ["unexpected GroupVersion string: \(text)"] }
      let needsGroup = isScaled && reference["kind"] != "ReplicationController"
      return needsGroup && (parts.count < 2 || parts[0].isEmpty) ? ["apiVersion must specify API group"] : []
    }
    return validation.errors.all
  }

  private static func validate(metric: Value, _ path: FieldPath) -> [FieldError] {
    var validation = PodValidation()
    if metric["type"].isEmpty {
      validation.errors.append(.required(path.child("type"), "must specify a metric source type"))
    }
    validation.supported(metric["type"], sources.keys.sorted(), path.child("type"))
    guard let member = sources[metric["type"].string ?? ""] else { return validation.errors.all }
    let (source, place) = (metric[member], path.child(member))
    guard !source.isNull else { return [.required(place, "must populate information for the given metric source")] }
    for other in metric.members where other.key != "type" && other.key != member {
      validation.errors.append(.forbidden(path.child(other.key), "must populate the given metric source only"))
    }
    switch member {
    case "resource", "containerResource":
      validation.required(source["name"], place.child("name"), "must specify a resource name") {
        member == "resource" ? [] : PodValidation.resourceNameProblems($0)
      }
    default:
      validation.required(
        source["metric"]["name"], place.child("metric", "name"), "must specify a metric name",
        rule: Names.pathSegmentProblems)
    }
    if member == "containerResource" {
      validation.required(
        source["container"], place.child("container"), "must specify a container", rule: TextRule.label)
    } else if member == "object" {
      validation.errors += validate(
        reference: source["describedObject"], isScaled: false, place.child("describedObject"))
    }
    return validation.errors.all + validate(target: source["target"], of: member, place.child("target"))
  }

  private static func validate(target: Value, of source: String, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    if target["type"].isEmpty { errors.append(.required(path.child("type"), "must specify a metric target type")) }
    if !["Utilization", "Value", "AverageValue"].contains(target["type"].string) {
      errors.append(
        .invalid(path.child("type"), target["type"].asText, "must be either Utilization, Value, or AverageValue"))
    }
    for key in ["value", "averageValue"] where target[key].quantity.map({ $0 <= .zero }) == true {
      errors.append(.invalid(path.child(key), target[key], "must be positive"))
    }
    if let percent = target["averageUtilization"].integer, percent < 1 {
      errors.append(.invalid(path.child("averageUtilization"), .integer(percent), "must be greater than 0"))
    }
    let (hasValue, hasAverage, hasUtilization) = (
      target.has("value"), target.has("averageValue"), target.has("averageUtilization")
    )
    let average = path.child("averageValue")
    switch source {
    case "pods" where !hasAverage: errors.append(.required(average, "must specify a positive target averageValue"))
    case "object" where !hasValue && !hasAverage:
      errors.append(.required(average, "must set either a target value or averageValue"))
    case "external" where hasValue == hasAverage:
      errors.append(
        hasValue
          ? .forbidden(path.child("value"), "may not set both a target value for metric and a per-pod target")
          : .required(average, "must set either a target value for metric or a per-pod target"))
    case "resource", "containerResource":
      guard hasUtilization == hasAverage else { break }
      errors.append(
        hasAverage
          ? .forbidden(average, "may not set both a target raw value and a target utilization")
          : .required(path.child("averageUtilization"), "must set either a target raw value or a target utilization"))
    default: break
    }
    return errors
  }

  private static func validate(rules: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    func bound(_ value: Value, _ path: FieldPath, _ range: ClosedRange<Int64>) {
      guard let number = value.integer, !range.contains(number) else { return }
      errors.append(
        .invalid(
          path, value,
          number < range.lowerBound
            ? range.lowerBound == 0 ? "must be greater than or equal to zero" : "must be greater than zero"
            : "must be less than or equal to \(range.upperBound)"))
    }
    bound(rules["stabilizationWindowSeconds"], path.child("stabilizationWindowSeconds"), 0...3_600)
    if let tolerance: Quantity = rules["tolerance"].quantity, tolerance.isNegative {
      errors.append(.invalid(path.child("tolerance"), Value(tolerance), "must be greater than or equal to 0"))
    }
    let select = rules["selectPolicy"]
    if !select.isNull, !["Disabled", "Max", "Min"].contains(select.string) {
      errors.append(.notSupported(path.child("selectPolicy"), select, ["Disabled", "Max", "Min"]))
    }
    if rules["policies"].isEmpty {
      errors.append(.required(path.child("policies"), "must specify at least one Policy"))
    }
    for (index, policy) in rules["policies"].elements.enumerated() {
      let path = path.child("policies").index(index)
      if !["Percent", "Pods"].contains(policy["type"].string) {
        errors.append(.notSupported(path.child("type"), policy["type"].asText, ["Percent", "Pods"]))
      }
      bound(.integer(policy["value"].integer ?? 0), path.child("value"), 1...Int64(Int32.max))
      bound(.integer(policy["periodSeconds"].integer ?? 0), path.child("periodSeconds"), 1...1_800)
    }
    return errors.all
  }
}

/// The first version, which knows the processor's utilization alone: what `kubectl autoscale` makes.
struct HorizontalPodAutoscalerVersion1Strategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  var hasGeneration: Bool { version.has(.hpaGeneration) }
  let hasStatus = true

  /// A part of the spec is in annotations.
  func changesGeneration(_ autoscaler: Value, from old: Value) -> Bool {
    AutoscalerConversion.toSecond(autoscaler)["spec"] != AutoscalerConversion.toSecond(old)["spec"]
  }

  func applyDefaults(_ autoscaler: inout Value) {
    autoscaler["spec"].setDefault("minReplicas", to: 1)
    if autoscaler["metadata"]["annotations"][AutoscalerConversion.metricsKey].isNull {
      autoscaler["spec"].setDefault("targetCPUUtilizationPercentage", to: 80)
    }
  }

  func validateStatusUpdate(_ autoscaler: Value, from old: Value) -> [FieldError] {
    StatusCounts.validate(autoscaler["status"], ["currentReplicas", "desiredReplicas"])
  }

  func validate(_ autoscaler: Value) -> [FieldError] {
    let second = AutoscalerConversion.toSecond(autoscaler)
    // What stands in annotations has met no schema yet.
    do throws(SchemaError) {
      _ = try SchemaCatalog.kubernetes.schema(for: AutoscalerConversion.stored)?.decode(second)
    } catch {
      return [
        .invalid(FieldPath("metadata").child("annotations"), autoscaler["metadata"]["annotations"], error.message)
      ]
    }
    return HorizontalPodAutoscalerStrategy(version: version).validate(second)
  }
}

/// Between the first version and the second, in which autoscalers are stored.
///
/// What the first one has no field for stands in annotations, under Kubernetes' names, so that a client of the first
/// version loses nothing when it writes back what it read.
package enum AutoscalerConversion {
  private static let prefix = "autoscaling.alpha.kubernetes.io/"
  static let metricsKey = prefix + "metrics"
  /// What all versions are stored as.
  static let stored = GroupVersionKind(group: "autoscaling", version: "v2", kind: "HorizontalPodAutoscaler")
  private static let kept: [(key: String, part: String, member: String)] = [
    (metricsKey, "spec", "metrics"), (prefix + "behavior", "spec", "behavior"),
    (prefix + "current-metrics", "status", "currentMetrics"), (prefix + "conditions", "status", "conditions"),
  ]

  package static func toSecond(_ old: Value) -> Value {
    var new = old
    new["apiVersion"] = "autoscaling/v2"
    for (key, part, member) in kept {
      guard let text = old["metadata"]["annotations"][key].string else { continue }
      new["metadata"]["annotations"][key] = nil
      if let value = try? Value(json: Array(text.utf8)) { new[part][member] = value }
    }
    if let metrics: [Value] = new["spec"]["metrics"].array { new["spec"]["metrics"] = .array(metrics.map(renewed)) }
    if new["metadata"]["annotations"].isEmpty { new["metadata"]["annotations"] = nil }
    if let percent = new["spec"]["targetCPUUtilizationPercentage"].integer {
      new["spec"]["metrics"] = .array(
        [HorizontalPodAutoscalerStrategy.cpu(utilization: percent)] + new["spec"]["metrics"].elements)
    }
    if let percent = new["status"]["currentCPUUtilizationPercentage"].integer {
      let current: Value = [
        "type": "Resource", "resource": ["name": "cpu", "current": ["averageUtilization": Value(percent)]],
      ]
      new["status"]["currentMetrics"] = .array([current] + new["status"]["currentMetrics"].elements)
    }
    new["spec"]["targetCPUUtilizationPercentage"] = nil
    new["status"]["currentCPUUtilizationPercentage"] = nil
    return new
  }

  /// Kubernetes writes an annotation's metrics with the flat fields of the first version. Others stay as they are.
  private static func renewed(_ metric: Value) -> Value {
    var metric: Value = metric
    for member in metric.members where member.value.object != nil && !member.value["target"].has("type") {
      let flat: Value = member.value
      let average: Value = flat.has("averageValue") ? flat["averageValue"] : flat["targetAverageValue"]
      guard flat.has("targetValue") || flat.has("targetAverageUtilization") || !average.isNull else { continue }
      var source: Value = flat.object.map { .object($0.filter { ["name", "container"].contains($0.key) }) } ?? [:]
      source["describedObject"] = flat["target"]
      if flat.has("metricName") {
        source["metric"]["name"] = flat["metricName"]
        source["metric"]["selector"] = flat.has("selector") ? flat["selector"] : flat["metricSelector"]
      }
      source["target"]["type"] =
        flat.has("targetAverageUtilization") ? "Utilization" : average.isNull ? "Value" : "AverageValue"
      // An Object metric can't omit `targetValue`, so it has a zero beside an average.
      if average.isNull || flat["targetValue"].quantity != .zero { source["target"]["value"] = flat["targetValue"] }
      source["target"]["averageValue"] = average
      source["target"]["averageUtilization"] = flat["targetAverageUtilization"]
      metric[member.key] = source
    }
    return metric
  }

  package static func toFirst(_ new: Value) -> Value {
    var old = new
    old["apiVersion"] = "autoscaling/v1"
    take("metrics", "target", of: &old["spec"], as: "targetCPUUtilizationPercentage")
    take("currentMetrics", "current", of: &old["status"], as: "currentCPUUtilizationPercentage")
    // The second version leaves out a zero that the first one shows.
    old["status"].setDefault("currentReplicas", to: 0)
    for (key, part, member) in kept {
      guard !old[part][member].isEmpty else { continue }
      old["metadata"]["annotations"][key] = Value(old[part][member].jsonString)
      old[part][member] = nil
    }
    return old
  }

  /// Takes the processor's utilization out of a list of metrics.
  private static func take(_ list: String, _ member: String, of part: inout Value, as name: String) {
    var metrics = part[list].elements
    let position = metrics.firstIndex { metric in
      metric["type"] == "Resource" && metric["resource"]["name"] == "cpu"
        && !metric["resource"][member]["averageUtilization"].isNull
    }
    guard let position else { return }
    part[name] = metrics.remove(at: position)["resource"][member]["averageUtilization"]
    part[list] = metrics.isEmpty ? nil : .array(metrics)
  }
}
