import KubeAPI
import Primitives

/// Counts in a status: none negative, parts not above their whole.
enum StatusCounts {
  static func validate(
    _ status: Value, _ counts: [String], notAbove: [(part: String, whole: String)] = []
  ) -> [FieldError] {
    let path: FieldPath = FieldPath("status")
    var errors: [FieldError] = counts.filter { status[$0].integer ?? 0 < 0 }.map {
      .invalid(path.child($0), status[$0], "must be greater than or equal to 0")
    }
    for (part, whole) in notAbove where status[part].integer ?? 0 > status[whole].integer ?? 0 {
      errors.append(.invalid(path.child(part), status[part], "cannot be greater than status.\(whole)"))
    }
    return errors
  }

  private static let replicaParts: [(part: String, whole: String)] =
    ["updatedReplicas", "currentReplicas", "fullyLabeledReplicas", "readyReplicas", "availableReplicas"].map {
      ($0, "replicas")
    } + [("availableReplicas", "readyReplicas")]

  /// Every number in the status of a Deployment, ReplicaSet, StatefulSet or DaemonSet is a count.
  static func validate(workload: Value, from old: Value) -> [FieldError] {
    let status: Value = workload["status"]
    var errors: [FieldError] = validate(status, status.members.map(\.key), notAbove: replicaParts)
    // The names of revisions derive from this count, so a lower one would repeat a collision.
    if let known: Int64 = old["status"]["collisionCount"].integer, status["collisionCount"].integer ?? .min < known {
      errors.append(
        .invalid(FieldPath("status.collisionCount"), status.find("collisionCount") ?? 0, "cannot be decremented"))
    }
    return errors
  }
}

/// The parts of a status that several kinds share.
extension PodValidation {
  private static let reasonBytes: Int = 1024
  private static let messageBytes: Int = 32 * 1024

  /// Validates a list of `meta.v1.Condition`.
  package mutating func validate(conditions: Value, limit count: Int = .max, _ path: FieldPath) {
    for (condition, path) in items(conditions, path, limit: count, key: "type") {
      check(condition["type"], path.child("type"), rule: Names.qualifiedNameProblems)
      supported(condition["status"], ["False", "True", "Unknown"], path.child("status"))
      notNegative(condition["observedGeneration"], path.child("observedGeneration"))
      require(["lastTransitionTime"], of: condition, path)
      required(condition["reason"], path.child("reason")) { reason in
        let isName: Bool = reason.first?.isLetter == true && reason.last != "," && reason.last != ":"
        return isName && Names.identifierProblems(reason.filter { $0 != "," && $0 != ":" }).isEmpty
          ? [] : ["a condition reason must start with a letter and consist of alphanumeric characters or '_,:'"]
      }
      limit(condition["reason"], toBytes: Self.reasonBytes, path.child("reason"))
      limit(condition["message"], toBytes: Self.messageBytes, path.child("message"))
    }
  }

  /// Validates the addresses in the status of a Service or an Ingress.
  package static func loadBalancerProblems(_ object: Value) -> [FieldError] {
    var validation: PodValidation = PodValidation()
    let entries: Value = object["status"]["loadBalancer"]["ingress"]
    for (entry, path) in validation.items(entries, FieldPath("status.loadBalancer.ingress")) {
      validation.named(entry["ip"], path.child("ip"), rule: TextRule.address)
      validation.named(entry["hostname"], path.child("hostname")) {
        TextRule.subdomain($0) + (IPAddress.isValid($0) ? ["must be a DNS name, not an IP address"] : [])
      }
      guard let mode: Value = entry.find("ipMode") else { continue }
      if entry["ip"].isEmpty {
        validation.errors.append(.forbidden(path.child("ipMode"), "may not be specified when `ip` is not set"))
      } else {
        validation.supported(mode, ["Proxy", "VIP"], path.child("ipMode"))
      }
    }
    return validation.errors.all
  }
}
