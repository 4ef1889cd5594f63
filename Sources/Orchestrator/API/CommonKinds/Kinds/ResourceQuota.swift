import KubeAPI
import KubeSchema

/// How much the objects of a namespace may use together. Source: Kubernetes, "Resource Quotas".
struct ResourceQuotaStrategy: ResourceStrategy {
  let hasStatus = true
  let answersDeletedObject = true

  private static let path = FieldPath("spec")

  func validate(_ quota: Value) -> [FieldError] {
    let spec = quota["spec"]
    let place = Self.path.child("scopeSelector", "matchExpressions")
    let requirements = spec["scopeSelector"]["matchExpressions"]
    return Self.problems(amounts: spec["hard"], Self.path.child("hard"))
      + Self.problems(scopes: spec["scopes"].strings, in: spec["scopes"], spec["hard"], Self.path.child("scopes"))
      + Self.problems(
        scopes: requirements.elements.map { $0["scopeName"].string ?? "" }, in: requirements, spec["hard"], place)
      + requirements.elements.flatMapErrors { Self.problems(requirement: $0, place) }
  }

  func validateUpdate(_ quota: Value, from old: Value) -> [FieldError] {
    let scopes = quota["spec"]["scopes"]
    let isSame = Set(scopes.strings) == Set(old["spec"]["scopes"].strings)
    return validate(quota) + (isSame ? [] : [.invalid(Self.path.child("scopes"), scopes, "field is immutable")])
  }

  func validateStatusUpdate(_ quota: Value, from old: Value) -> [FieldError] {
    ["hard", "used"].flatMap { Self.problems(amounts: quota["status"][$0], FieldPath("status").child($0)) }
  }

  // MARK: Amounts

  private static func problems(amounts: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    for member in amounts.members {
      let path = path.key(member.key)
      errors += QuotaResources.problems(of: member.key).map { .invalid(path, .string(member.key), $0) }
      guard let amount = member.value.quantity else { continue }
      if amount.isNegative { errors.append(.invalid(path, member.value, "must be greater than or equal to 0")) }
      if QuotaResources.isWhole(member.key), !amount.isWhole {
        errors.append(.invalid(path, member.value, "must be an integer"))
      }
    }
    return errors.all
  }

  // MARK: Scopes

  private static let scopes: Set<String> = [
    "BestEffort", "CrossNamespacePodAffinity", "NotBestEffort", "NotTerminating", "PriorityClass", "Terminating",
    "VolumeAttributesClass",
  ]
  /// Scopes that no pod is in at a time.
  private static let conflicts: [Set<String>] = [["BestEffort", "NotBestEffort"], ["Terminating", "NotTerminating"]]

  /// - Parameter shown: the field that names the scopes.
  private static func problems(
    scopes names: [String], in shown: Value, _ hard: Value, _ path: FieldPath
  ) -> [FieldError] {
    var errors = FieldErrors()
    for name in names {
      if !scopes.contains(name) {
        errors.append(.invalid(path, shown, "unsupported scope"))
      } else if hard.members.contains(where: { !QuotaResources.mayHave(scope: name, $0.key) }) {
        errors.append(.invalid(path, shown, "unsupported scope applied to resource"))
      }
    }
    for conflict in conflicts where conflict.isSubset(of: names) {
      errors.append(.invalid(path, shown, "conflicting scopes"))
    }
    return errors.all
  }

  private static func problems(requirement: Value, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    let kind = requirement["operator"]
    if !["PriorityClass", "VolumeAttributesClass"].contains(requirement["scopeName"].string), kind != "Exists" {
      errors.append(
        .invalid(
          path.child("operator"), kind,
          "must be 'Exist' only operator when scope is any of ResourceQuotaScopeTerminating, "
            + "ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or "
            + "ResourceQuotaScopeCrossNamespacePodAffinity"))
    }
    let values = requirement["values"]
    switch kind {
    case "In", "NotIn":
      guard values.isEmpty else { break }
      errors.append(
        .required(
          path.child("values"), "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"))
    case "Exists", "DoesNotExist":
      guard !values.isEmpty else { break }
      errors.append(
        .invalid(
          path.child("values"), values,
          "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"))
    default: errors.append(.invalid(path.child("operator"), kind, "not a valid selector operator"))
    }
    return errors
  }
}
