import CommonKinds
import KubeAPI
import KubeSchema

/// What containers, pods and claims of a namespace may ask for. Source: Kubernetes, "Limit Ranges".
struct LimitRangeStrategy: ResourceStrategy {
  let allowsCreateOnUpdate: Bool = true

  private static let types = ["Container", "PersistentVolumeClaim", "Pod"]
  private static let maps = ["max", "min", "default", "defaultRequest", "maxLimitRequestRatio"]

  /// Where a map of a container's item gets the amounts that it doesn't name, in this order.
  private static let sources = [("default", "max"), ("defaultRequest", "default"), ("defaultRequest", "min")]

  /// Which amount must not be greater than which other one, where that is reported, and what they are called.
  private static let orders: [(less: String, greater: String, field: String, nouns: (String, String))] = [
    ("min", "max", "min", ("min", "max")),
    ("min", "defaultRequest", "defaultRequest", ("min", "default request")),
    ("defaultRequest", "max", "defaultRequest", ("default request", "max")),
    ("defaultRequest", "default", "defaultRequest", ("default request", "default limit")),
    ("min", "default", "default", ("min", "default")),
    ("default", "max", "default", ("default", "max")),
  ]

  func applyDefaults(_ range: inout Value) {
    for index in range["spec"]["limits"].elements.indices where range["spec"]["limits"][index]["type"] == "Container" {
      for (map, source) in Self.sources {
        for amount in range["spec"]["limits"][index][source].members {
          range["spec"]["limits"][index][map].setDefault(amount.key, to: amount.value)
        }
      }
    }
  }

  func prepareForCreate(_ range: inout Value) {
    if range["metadata"]["name"].isEmpty { range["metadata"]["name"] = range["metadata"]["uid"] }
  }

  func validate(_ range: Value) -> [FieldError] {
    var errors = FieldErrors()
    var types: Set<String> = []
    for (index, item) in range["spec"]["limits"].elements.enumerated() {
      let path = FieldPath("spec").child("limits").index(index)
      let type = item["type"].string ?? ""
      errors += Self.problems(type: type, path.child("type"))
      if !types.insert(type).inserted { errors.append(.duplicate(path.child("type"), item["type"])) }
      errors += Self.problems(names: item, path)
      errors += Self.problems(amounts: item, path)
    }
    return errors.all
  }

  private static func problems(type: String, _ path: FieldPath) -> [FieldError] {
    let problems = Names.qualifiedNameProblems(type)
    guard problems.isEmpty else { return problems.map { .invalid(path, .string(type), $0) } }
    if type.contains("/") || types.contains(type) { return [] }
    return [.invalid(path, .string(type), "must be a standard limit type or fully qualified")]
  }

  /// What an item's type lets it bound.
  private static func problems(names item: Value, _ path: FieldPath) -> [FieldError] {
    if item["type"] == "PersistentVolumeClaim", item["min"]["storage"].isNull, item["max"]["storage"].isNull {
      return [
        .required(
          path.child("limits"), "either minimum or maximum storage value is required, but neither was provided")
      ]
    }
    guard item["type"] == "Container" || item["type"] == "Pod" else { return [] }
    var errors = FieldErrors()
    for map in maps {
      if item["type"] == "Pod", map.hasPrefix("default"), !item[map].isEmpty {
        errors.append(.forbidden(path.child(map), "may not be specified when `type` is 'Pod'"))
      }
      for amount in item[map].members {
        errors += PodValidation.resourceNameProblems(amount.key).map {
          .invalid(path.child(map).key(amount.key), .string(amount.key), $0)
        }
      }
    }
    return errors.all
  }

  private static func problems(amounts item: Value, _ path: FieldPath) -> [FieldError] {
    let amounts = item.members.reduce(into: [:]) { $0[$1.key] = ResourceAmounts($1.value) }
    var errors = FieldErrors()
    for (less, greater, field, nouns) in orders {
      for (resource, amount) in amounts[less]?.amounts ?? [] {
        guard let bound = amounts[greater]?.find(resource), amount > bound else { continue }
        errors.append(
          .invalid(
            path.child(field).key(resource), item[field][resource],
            "\(nouns.0) value \(amount) is greater than \(nouns.1) value \(bound)"))
      }
    }
    for (resource, ratio) in amounts["maxLimitRequestRatio"]?.amounts ?? [] {
      let path = path.child("maxLimitRequestRatio").key(resource)
      if ratio < Quantity(1) { errors.append(.invalid(path, Value(ratio), "ratio \(ratio) is less than 1")) }
      guard let least = amounts["min"]?.find(resource), let most = amounts["max"]?.find(resource), !least.isZero,
        ratio > most.ratio(to: least)
      else { continue }
      errors.append(
        .invalid(
          path, Value(ratio), "ratio \(ratio) is greater than max/min = \(most.ratio(to: least).fixedPoint)"))
    }
    return errors.all
  }
}
