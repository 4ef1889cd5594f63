import KubeAPI
import KubeSchema

/// How pods are to be spread. Source: Kubernetes, "Pod Topology Spread Constraints".
extension PodValidation {
  /// Labels in which others have to be like a pod, or unlike it, besides what a selector says.
  mutating func validateLabelKeys(_ rule: Value, _ path: FieldPath) {
    let selector = rule["labelSelector"]
    for field in ["matchLabelKeys", "mismatchLabelKeys"] where !rule[field].isEmpty {
      if selector.isNull {
        errors.append(.forbidden(path.child(field), "must not be specified when labelSelector is not set"))
        continue
      }
      for (key, path) in items(rule[field], path.child(field)) { check(key, path, rule: Names.qualifiedNameProblems) }
    }
    let keys = rule["matchLabelKeys"].strings
    if keys.isEmpty { return }
    // A pod's selector has each key once, from its own label.
    var uses: [String: Int] = [:]
    for member in selector["matchLabels"].members { uses[member.key] = 1 }
    for expression in selector["matchExpressions"].elements { uses[expression["key"].string ?? "", default: 0] += 1 }
    let opposed = Set(rule["mismatchLabelKeys"].strings)
    for (index, key) in keys.enumerated() {
      if uses[key, default: 0] > 1 {
        errors.append(.invalid(path.index(index), .string(key), "exists in both matchLabelKeys and labelSelector"))
      }
      if opposed.contains(key) {
        errors.append(
          .invalid(
            path.child("matchLabelKeys").index(index), .string(key),
            "exists in both matchLabelKeys and mismatchLabelKeys"))
      }
    }
  }

  /// What tells rules apart.
  private static func identity(_ constraint: Value) -> [String] {
    ["topologyKey", "whenUnsatisfiable"].map { constraint[$0].string ?? "" }
  }

  mutating func validateSpread(_ constraints: Value, _ path: FieldPath) {
    // Where each comes last: one that comes again is wrong there and then.
    var last: [[String]: Int] = [:]
    for (index, constraint) in constraints.elements.enumerated() { last[Self.identity(constraint)] = index }
    for (index, constraint) in constraints.elements.enumerated() {
      let path = path.index(index)
      let skew = constraint["maxSkew"].integer ?? 0
      if skew <= 0 {
        errors.append(
          .invalid(path.child("maxSkew"), .integer(skew), "must be greater than zero"))
      }
      if constraint["topologyKey"].isEmpty {
        errors.append(.required(path.child("topologyKey"), "can not be empty"))
      }
      supported(
        constraint["whenUnsatisfiable"], ["DoNotSchedule", "ScheduleAnyway"],
        path.child("whenUnsatisfiable"))
      let identity = Self.identity(constraint)
      if last[identity] != index {
        errors.append(
          .duplicate(
            path.child("{topologyKey, whenUnsatisfiable}"), .string("{\(identity.joined(separator: ", "))}")))
      }
      if let domains = constraint["minDomains"].integer {
        if domains <= 0 {
          errors.append(.invalid(path.child("minDomains"), .integer(domains), "must be greater than zero"))
        }
        if identity[1] != "DoNotSchedule" {
          errors.append(
            .invalid(
              path.child("minDomains"), .integer(domains),
              "can only use minDomains if whenUnsatisfiable=DoNotSchedule, not \(identity[1])"))
        }
      }
      for policy in ["nodeAffinityPolicy", "nodeTaintsPolicy"] where !constraint[policy].isNull {
        supported(constraint[policy], ["Honor", "Ignore"], path.child(policy))
      }
      validateLabelKeys(constraint, path)
      errors += SelectorValidation.validate(
        constraint["labelSelector"], path.child("labelSelector"))
    }
  }
}
