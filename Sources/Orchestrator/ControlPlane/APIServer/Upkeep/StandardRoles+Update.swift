import KubeAPI
import RequestHandlers

/// At each start of an API server the standard roles and bindings get what they lack: a newer server may know more
/// kinds than the one that made them, and what somebody has taken away by mistake comes back.
///
/// What people have added stays. An object that says `rbac.authorization.kubernetes.io/autoupdate: "false"` stays as it
/// is. Source: Kubernetes, "Using RBAC Authorization", auto-reconciliation.
extension StandardRoles {
  /// What a role or binding needs to be up to date.
  package enum Update: Equatable {
    case unchanged
    /// To become this object.
    case change(Value)
    /// To be made anew: it binds another role, and that can't be changed.
    case renewal
  }

  /// The roles for people. Each gathers its rules from `system:aggregate-to-` and its name.
  static let gathering = ["admin", "edit", "view"]

  /// The role that takes over the rules which an earlier release kept in one of `gathering` itself. Aggregation
  /// replaces those, and what people added to them or took away must last.
  ///
  /// - Parameter wanted: the standard role `system:aggregate-to-...`.
  static func successor(of earlier: Value, as wanted: Value) -> Value {
    var role = wanted
    role["rules"] = earlier["rules"]
    if earlier["metadata"]["annotations"][updateAnnotation] == "false" {
      role["metadata"]["annotations"][updateAnnotation] = "false"
    }
    return role
  }

  /// - Parameter wanted: a standard role or binding.
  package static func update(of existing: Value, to wanted: Value) -> Update {
    if existing["metadata"]["annotations"][updateAnnotation] == "false" { return .unchanged }
    let (role, wantedRole) = (existing["roleRef"], wanted["roleRef"])
    if role["kind"] != wantedRole["kind"] || role["name"] != wantedRole["name"] { return .renewal }
    var object = existing
    for field in ["labels", "annotations"] {
      for member in wanted["metadata"][field].members {
        object["metadata"][field].setDefault(member.key, to: member.value)
      }
    }
    let rules = existing["rules"].elements.map(AccessRule.init)
    let held: AccessRule.Index = AccessRule.Index(rules)
    for rule in wanted["rules"].elements where !AccessRule(rule).isCovered(by: held) {
      object["rules"].append(rule)
    }
    let subjects = existing["subjects"].elements
    for subject in wanted["subjects"].elements where !subjects.contains(subject) {
      object["subjects"].append(subject)
    }
    let selectors = existing["aggregationRule"]["clusterRoleSelectors"].elements
    if wanted["aggregationRule"].isNull {
      // Others must not join a role that is to stand alone.
      object["aggregationRule"] = .null
    }
    for selector in wanted["aggregationRule"]["clusterRoleSelectors"].elements where !selectors.contains(selector) {
      object["aggregationRule"]["clusterRoleSelectors"].append(selector)
    }
    return object == existing ? .unchanged : .change(object)
  }
}
