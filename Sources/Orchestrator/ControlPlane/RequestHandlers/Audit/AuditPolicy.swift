import KubeAPI
import Primitives

/// How much of a request is recorded; each level includes the ones before it.
enum AuditLevel: String, Sendable {
  case none = "None"
  case metadata = "Metadata"
  case request = "Request"
  case requestResponse = "RequestResponse"
}

/// When in a request's life an event is recorded.
enum AuditStage: String, Sendable {
  case requestReceived = "RequestReceived"
  /// Recorded for watches and other streams, and for requests that fail to authenticate.
  case responseStarted = "ResponseStarted"
  case responseComplete = "ResponseComplete"
  /// Accepted in policies, but never recorded: a crash ends this server's process.
  case panic = "Panic"
}

/// Which requests the audit log records: Kubernetes' `audit.k8s.io/v1` Policy. The first rule that matches decides, and
/// a request that matches none is not recorded. Source: Kubernetes, "Auditing".
package struct AuditPolicy: Sendable {
  struct Decision: Sendable, Equatable {
    var level = AuditLevel.none
    var omittedStages: Set<AuditStage> = []
    var omitsManagedFields = false
  }

  /// Some resources of one API group. An empty list matches everything, here and in `Rule`.
  private struct Resources: Sendable {
    var group: String
    var resources: [String]
    var names: [String]

    func matches(_ info: RequestInfo) -> Bool {
      guard group == info.group || group == "*" else { return false }
      if resources.isEmpty { return true }
      let name: String = info.name.isEmpty ? info.selectedName : info.name
      guard names.isEmpty || names.contains(where: name.hasSameBytes) else { return false }
      return resources.contains { pattern in
        pattern == "*" || pattern == info.resourceText || pattern == "\(info.resource)/*"
          || (!info.subresource.isEmpty && pattern == "*/\(info.subresource)")
      }
    }
  }

  private struct Rule: Sendable {
    var decision: Decision
    var users: [String]
    var groups: [String]
    var verbs: [String]
    var namespaces: [String]
    var resources: [Resources]
    var paths: [String]

    func matches(_ info: RequestInfo, _ user: UserInfo?) -> Bool {
      guard users.isEmpty || user.map({ users.contains(where: $0.name.hasSameBytes) }) == true,
        groups.isEmpty || user?.groups.contains(where: { groups.contains(where: $0.hasSameBytes) }) == true,
        verbs.isEmpty || verbs.contains(info.verb)
      else { return false }
      if !namespaces.isEmpty || !resources.isEmpty {
        guard info.isResource, namespaces.isEmpty || namespaces.contains(info.namespace) else { return false }
        return resources.isEmpty || resources.contains { $0.matches(info) }
      }
      if paths.isEmpty { return true }
      return !info.isResource
        && paths.contains { $0.hasSuffix("*") ? info.path.hasPrefix(String($0.dropLast())) : info.path == $0 }
    }
  }

  private var rules: [Rule] = []

  /// - Parameter user: the authenticated user, not the impersonated one; nil if authentication failed.
  func decide(_ info: RequestInfo, by user: UserInfo?) -> Decision {
    rules.first { $0.matches(info, user) }?.decision ?? Decision()
  }

  // MARK: The file

  package init(file: [UInt8]) throws(ConfigurationError) {
    let root = try ConfigurationField.root(of: file, kind: "Policy", apiVersion: "audit.k8s.io/v1")
    try root.allow("kind", "apiVersion", "metadata", "rules", "omitStages", "omitManagedFields")
    let common = Decision(
      omittedStages: try Self.stages(root["omitStages"]),
      omitsManagedFields: try root["omitManagedFields"].flag() ?? false)
    for field in try root["rules"].items() { rules.append(try Self.rule(field, common)) }
    guard !rules.isEmpty else { throw root["rules"].error("at least one rule is required") }
  }

  private static func rule(_ field: ConfigurationField, _ common: Decision) throws(ConfigurationError) -> Rule {
    try field.allow(
      "level", "users", "userGroups", "verbs", "resources", "namespaces", "nonResourceURLs", "omitStages",
      "omitManagedFields")
    guard let level = AuditLevel(rawValue: try field["level"].text()) else {
      throw field["level"].error("must be None, Metadata, Request or RequestResponse")
    }
    let decision = Decision(
      level: level, omittedStages: common.omittedStages.union(try stages(field["omitStages"])),
      omitsManagedFields: try field["omitManagedFields"].flag() ?? common.omitsManagedFields)
    var rule = Rule(
      decision: decision, users: try field["users"].texts(), groups: try field["userGroups"].texts(),
      verbs: try field["verbs"].texts(), namespaces: try field["namespaces"].texts(), resources: [],
      paths: try field["nonResourceURLs"].texts())
    for item in try field["resources"].items() { rule.resources.append(try resources(item)) }
    for path in rule.paths where path != "*" && (!path.hasPrefix("/") || path.dropLast().contains("*")) {
      throw field["nonResourceURLs"].error("\(quoted(path)) must begin with '/', and may have a '*' only at its end")
    }
    guard rule.paths.isEmpty || (rule.resources.isEmpty && rule.namespaces.isEmpty) else {
      throw field.error("a rule is either for resources and namespaces, or for nonResourceURLs")
    }
    return rule
  }

  private static func resources(_ field: ConfigurationField) throws(ConfigurationError) -> Resources {
    try field.allow("group", "resources", "resourceNames")
    let resources = Resources(
      group: try field["group"].text(), resources: try field["resources"].texts(),
      names: try field["resourceNames"].texts())
    guard !resources.group.contains("/") else { throw field["group"].error("must be a group without a version") }
    guard resources.names.isEmpty || !resources.resources.isEmpty else {
      throw field["resourceNames"].error("needs at least one resource")
    }
    return resources
  }

  private static func stages(_ field: ConfigurationField) throws(ConfigurationError) -> Set<AuditStage> {
    var stages: Set<AuditStage> = []
    for item in try field.items() {
      guard let stage = AuditStage(rawValue: try item.text()) else {
        throw item.error("must be RequestReceived, ResponseStarted, ResponseComplete or Panic")
      }
      stages.insert(stage)
    }
    return stages
  }
}
