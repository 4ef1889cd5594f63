import KubeAPI
import KubeKinds
import Primitives
import Synchronization

/// Judges by the roles that are bound to a user, besides what the cluster's own components may.
///
/// Roles and bindings are compiled when one of them has changed, so that a request costs a look-up for its user and for
/// each group; and only that one is read anew. Source: Kubernetes, "Using RBAC Authorization".
final class RoleAuthorizer: Authorizer {
  /// What a user or a group has been given, everywhere or in one namespace.
  private struct Grant {
    /// Nil for everywhere.
    var namespace: String?
    var rules: [AccessRule]
    var binding: StoredObject
    var role: Value
    /// As `Compiled` names it.
    var subject: String

    func allows(_ info: RequestInfo) -> Bool {
      (namespace == nil || info.isResource && namespace == info.namespace) && rules.contains { $0.allows(info) }
    }
  }

  /// What a role or a binding says.
  private struct Reading {
    /// An object never changes: what has changed is another one.
    let object: StoredObject
    /// A role's own rules.
    let rules: [AccessRule]
    /// The labels of the cluster roles that a role gathers.
    let selectors: [LabelSelector]
    /// A binding's role.
    let role: Value
    /// Whom it is bound to, as `Compiled` names them.
    let subjects: [String]

    init(_ object: StoredObject) {
      let value = object.value
      self.object = object
      rules = value["rules"].elements.map(AccessRule.init)
      selectors = value["aggregationRule"]["clusterRoleSelectors"].elements
        .compactMap { try? LabelSelector(object: $0) }
      role = value["roleRef"]
      subjects = value["subjects"].elements.map { RoleAuthorizer.key(of: $0, object.namespace) }
    }
  }

  private struct Compiled {
    /// The last change of each of the four kinds.
    var version: [Revision] = []
    /// By `User:`, `Group:` and their name.
    var grants: [String: [Grant]] = [:]
    /// What it was made of, by the objects' keys.
    var readings: [String: Reading] = [:]
  }

  /// Where roles and bindings lie in the cache.
  private enum Place: String, CaseIterable {
    case clusterRoles = "/registry/clusterroles/"
    case clusterRoleBindings = "/registry/clusterrolebindings/"
    case roles = "/registry/roles/"
    case roleBindings = "/registry/rolebindings/"
  }

  private let cache: WatchCache
  private let components: ComponentAuthorizer
  private let compiled = Mutex(Compiled())
  private let changes: [WatchCache.LastChange]
  let links: Replaceable<[AuthorizerChain.Link]> = Replaceable()

  init(cache: WatchCache, authorizesNodes: Bool = true) {
    components = ComponentAuthorizer(authorizesNodes: authorizesNodes)
    self.cache = cache
    changes = Place.allCases.map { cache.followChanges(below: $0.rawValue) }
  }

  // MARK: Judging

  var authorizesNodes: Bool { components.authorizesNodes }
  var chain: AuthorizerChain? { links.current.map { AuthorizerChain(links: $0, roles: self) } }

  /// For a chain, in which the Node authorizer has a place of its own.
  func allowsWithoutNodeRights(_ info: RequestInfo, by user: UserInfo) -> Bool {
    ComponentAuthorizer(authorizesNodes: false).refusal(of: info, by: user) == nil
      || grants(of: user).contains { $0.allows(info) }
  }

  func refusal(of info: RequestInfo, by user: UserInfo) -> String? {
    guard let refusal = components.refusal(of: info, by: user) else { return nil }
    return grants(of: user).contains { $0.allows(info) } ? nil : refusal
  }

  /// In the words of Kubernetes' RBAC authorizer.
  func reason(for info: RequestInfo, by user: UserInfo) -> String {
    guard components.refusal(of: info, by: user) != nil, let grant = grants(of: user).first(where: { $0.allows(info) })
    else { return "" }
    let binding =
      grant.namespace.map { "RoleBinding \(quoted(grant.binding.name + "/" + $0))" }
      ?? "ClusterRoleBinding \(quoted(grant.binding.name))"
    let role = "\(grant.role["kind"].string ?? "") \(quoted(grant.role["name"].string ?? ""))"
    let parts = grant.subject.split(separator: ":").map(String.init)
    let subject =
      parts.count == 5 && grant.subject.hasPrefix("User:system:serviceaccount:")
      ? "ServiceAccount \(quoted(parts[4] + "/" + parts[3]))"
      : "\(parts[0]) \(quoted(String(grant.subject.dropFirst(parts[0].count + 1))))"
    return "RBAC: allowed by \(binding) of \(role) to \(subject)"
  }

  func rules(of user: UserInfo, in namespace: String) -> [AccessRule] {
    let granted = grants(of: user).filter { $0.namespace == nil || $0.namespace == namespace }.flatMap(\.rules)
    // Most fixed rights are those of standard roles, too.
    return components.rules(of: user, in: namespace).filter { !$0.isCovered(by: granted) } + granted
  }

  /// Whether a write gives rights, and its author might not have them.
  func mustCheckGrant(of resource: ResourceDefinition, by user: UserInfo) -> Bool {
    resource.kind.group == StandardRoles.group && !user.groups.contains("system:masters")
  }

  /// Keeps users from giving, to themselves or others, what they haven't got: by a role's rules, by the roles that it
  /// gathers, or by a binding.
  ///
  /// - Parameter before: the role or binding as it was; null for a new one.
  /// - Throws: 403 with the rules that the user lacks; 404 for a role that isn't there, since whoever makes it later
  ///   would not be asked what was bound to it before.
  func checkGrant(
    _ object: Value, from before: Value, of resource: ResourceDefinition, by user: UserInfo
  ) async throws(StatusError) {
    let namespace = object["metadata"]["namespace"].string ?? ""
    let role = object["roleRef"]
    let wanted: [AccessRule]?
    var exception = RequestInfo(path: "", verb: role.isNull ? "escalate" : "bind")
    exception.isResource = true
    (exception.group, exception.namespace) = (resource.kind.group, namespace)
    if role.isNull {
      exception.resource = resource.plural
      exception.name = object["metadata"]["name"].string ?? ""
      wanted = object["rules"].elements.map(AccessRule.init)
    } else {
      let isClusterRole = role["kind"] == "ClusterRole"
      exception.resource = isClusterRole ? "clusterroles" : "roles"
      exception.name = role["name"].string ?? ""
      wanted = rules(ofRole: exception.name, namespace: isClusterRole ? nil : namespace)
    }
    if await finalRefusal(of: exception, by: user) == nil { return }
    guard let wanted else {
      throw .notFound(
        GroupResource(group: exception.group, resource: exception.resource), name: exception.name)
    }
    let own = rules(of: user, in: namespace)
    let missing = wanted.filter { !$0.isCovered(by: own) }
    let why: String
    if !missing.isEmpty {
      why =
        "user \(quoted(user.name)) (groups=[\(user.groups.map(quoted).joined(separator: " "))]) "
        + "is attempting to grant RBAC permissions not currently held:\n"
        + missing.map(\.description).joined(separator: "\n")
    } else if [object, before].contains(where: { !$0["aggregationRule"]["clusterRoleSelectors"].isEmpty }),
      !AccessRule.everything.allSatisfy({ $0.isCovered(by: own) })
    {
      // It may gather any role, those that come later, too.
      why = "must have cluster-admin privileges to use the aggregationRule"
    } else {
      return
    }
    throw .forbidden(resource.groupResource, name: object["metadata"]["name"].string ?? "", why: why)
  }

  // MARK: Compiling

  private func grants(of user: UserInfo) -> [Grant] {
    let version = changes.map(\.revision)
    return compiled.withLock { compiled in
      if compiled.version != version { compiled = compile(version, reusing: compiled.readings) }
      return (["User:\(user.name)"] + user.groups.map { "Group:\($0)" })
        .flatMap { compiled.grants[$0] ?? [] }
    }
  }

  private func compile(_ version: [Revision], reusing known: [String: Reading]) -> Compiled {
    var compiled = Compiled(version: version)
    func read(_ object: StoredObject) -> Reading {
      let last = compiled.readings[object.key] ?? known[object.key]
      let reading = last.flatMap { $0.object === object ? $0 : nil } ?? Reading(object)
      compiled.readings[object.key] = reading
      return reading
    }
    var rules: [String: [AccessRule]] = [:]
    for place in [Place.clusterRoleBindings, .roleBindings] {
      for binding in cache.list(prefix: place.rawValue, namespace: nil).objects {
        let reading = read(binding)
        let role = reading.role
        let isClusterRole = role["kind"] == "ClusterRole"
        let name = role["name"].string ?? ""
        let key = isClusterRole ? name : "\(binding.namespace)/\(name)"
        let own =
          rules[key]
          ?? self.rules(ofRole: name, namespace: isClusterRole ? nil : binding.namespace, read) ?? []
        rules[key] = own
        let namespace = place == .roleBindings ? binding.namespace : nil
        for subject in reading.subjects {
          compiled.grants[subject, default: []].append(
            Grant(namespace: namespace, rules: own, binding: binding, role: role, subject: subject))
        }
      }
    }
    return compiled
  }

  /// A service account is the user of its name.
  private static func key(of subject: Value, _ namespace: String) -> String {
    let name = subject["name"].string ?? ""
    guard subject["kind"] == "ServiceAccount" else {
      return "\(subject["kind"].string ?? ""):\(name)"
    }
    // Without a namespace it is the binding's.
    let home = subject["namespace"].isEmpty ? namespace : subject["namespace"].string ?? ""
    return "User:system:serviceaccount:\(home):\(name)"
  }

  /// A role's rules; those of a cluster role that gathers others are theirs, too.
  ///
  /// - Parameters:
  ///   - read: what reads a role.
  ///   - seen: roles that are gathered already: two may name each other.
  /// - Returns: nil if there is no such role.
  private func rules(
    ofRole name: String, namespace: String?, _ read: (StoredObject) -> Reading = Reading.init,
    seen: Set<String> = []
  ) -> [AccessRule]? {
    let place = namespace == nil ? Place.clusterRoles : .roles
    let key = place.rawValue + (namespace.map { $0 + "/" } ?? "") + name
    guard let role = cache.get(key: key, prefix: place.rawValue).map(read) else { return nil }
    let gathered =
      role.selectors.isEmpty
      ? []
      : cache.list(prefix: place.rawValue, namespace: nil).objects.filter { other in
        other.name != name && !seen.contains(other.name)
          && role.selectors.contains { $0.matches(other.labels) }
      }
    // The controllers write the gathered rules into the role a little later: they count at once, and once.
    return role.rules
      + gathered.flatMap { rules(ofRole: $0.name, namespace: nil, read, seen: seen.union([name])) ?? [] }
      .filter { !role.rules.contains($0) }
  }
}
