import KubeAPI
import KubeSchema
import Primitives
import Synchronization

/// Judges by the roles that are bound to a user, besides what the cluster's own components may.
///
/// Source: Kubernetes, "Using RBAC Authorization".
package final class RoleAuthorizer: Authorizer {
  private let components: ComponentAuthorizer
  private let index: Mutex<RoleIndex>
  package let links: Replaceable<[AuthorizerChain.Link]> = Replaceable()

  package init(cache: WatchCache, authorizesNodes: Bool = true) {
    components = ComponentAuthorizer(authorizesNodes: authorizesNodes, version: cache.version)
    index = Mutex(RoleIndex(cache: cache))
  }

  // MARK: Judging

  package var authorizesNodes: Bool { components.authorizesNodes }
  package var chain: AuthorizerChain? { links.current.map { AuthorizerChain(links: $0, roles: self) } }

  /// For a chain, in which the Node authorizer has a place of its own.
  func allowsWithoutNodeRights(_ info: RequestInfo, by user: UserInfo) -> Bool {
    ComponentAuthorizer(authorizesNodes: false).refusal(of: info, by: user) == nil
      || grant(allowing: info, to: user) != nil
  }

  package func refusal(of info: RequestInfo, by user: UserInfo) -> String? {
    guard let refusal = components.refusal(of: info, by: user) else { return nil }
    return grant(allowing: info, to: user) != nil ? nil : refusal
  }

  /// In the words of Kubernetes' RBAC authorizer.
  package func reason(for info: RequestInfo, by user: UserInfo) -> String {
    guard components.refusal(of: info, by: user) != nil, let grant = grant(allowing: info, to: user)
    else { return "" }
    let binding =
      grant.binding.namespace.isEmpty
      ? "ClusterRoleBinding \(quoted(grant.binding.name))"
      : "RoleBinding \(quoted(grant.binding.name + "/" + grant.binding.namespace))"
    let role = "\(grant.role["kind"].string ?? "") \(quoted(grant.role["name"].string ?? ""))"
    let parts = grant.subject.split(separator: ":").map(String.init)
    let subject =
      parts.count == 5 && grant.subject.hasPrefix("User:system:serviceaccount:")
      ? "ServiceAccount \(quoted(parts[4] + "/" + parts[3]))"
      : "\(parts[0]) \(quoted(String(grant.subject.dropFirst(parts[0].count + 1))))"
    return "RBAC: allowed by \(binding) of \(role) to \(subject)"
  }

  package func rules(of user: UserInfo, in namespace: String) -> [AccessRule] {
    let granted = index.withLock { $0.grants(of: user, in: namespace) }.flatMap(\.rules)
    // Most fixed rights are those of standard roles, too.
    let known: AccessRule.Index = AccessRule.Index(granted)
    return components.rules(of: user, in: namespace).filter { !$0.isCovered(by: known) } + granted
  }

  /// Whether a write gives rights, and its author might not have them.
  func mustCheckGrant(of resource: ResourceDefinition, by user: UserInfo) -> Bool {
    resource.kind.group == StandardRoles.group && !user.groups.contains("system:masters")
  }

  /// Keeps users from giving, to themselves or others, what they haven't got: by a role's rules, by the roles that it
  /// gathers, or by a binding.
  ///
  /// - Parameters:
  ///   - before: the role or binding as it was; null for a new one.
  ///   - isNamed: whether the request's path has the name. Only then does `escalate` on that name count.
  /// - Throws: 403 with the rules that the user lacks; 404 for a role that isn't there, since whoever makes it later
  ///   would not be asked what was bound to it before.
  func checkGrant(
    _ object: Value, from before: Value, of resource: ResourceDefinition, by user: UserInfo, isNamed: Bool
  ) async throws(StatusError) {
    let namespace = object["metadata"]["namespace"].string ?? ""
    let role = object["roleRef"]
    let wanted: [AccessRule]?
    var exception = RequestInfo(path: "", verb: role.isNull ? "escalate" : "bind")
    exception.isResource = true
    (exception.group, exception.namespace) = (resource.kind.group, namespace)
    if role.isNull {
      exception.resource = resource.plural
      if isNamed { exception.name = object["metadata"]["name"].string ?? "" }
      wanted = object["rules"].elements.map(AccessRule.init)
    } else {
      let isClusterRole = role["kind"] == "ClusterRole"
      exception.resource = isClusterRole ? "clusterroles" : "roles"
      exception.name = role["name"].string ?? ""
      wanted = index.withLock { $0.rules(of: role, in: namespace) }
    }
    if await finalRefusal(of: exception, by: user) == nil { return }
    guard let wanted else {
      throw .notFound(
        GroupResource(group: exception.group, resource: exception.resource), name: exception.name)
    }
    let own: AccessRule.Index = AccessRule.Index(rules(of: user, in: namespace))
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

  private func grant(allowing info: RequestInfo, to user: UserInfo) -> RoleIndex.Grant? {
    index.withLock { $0.grants(of: user, in: info.isResource ? info.namespace : "") }
      .first { $0.rules.contains { $0.allows(info) } }
  }
}
