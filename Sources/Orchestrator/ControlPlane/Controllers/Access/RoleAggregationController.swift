import KubeAPI
import KubeClient

/// Writes into each ClusterRole with an `aggregationRule` the rules of the roles that it selects.
/// Source: Kubernetes, "Using RBAC Authorization", aggregated ClusterRoles.
struct RoleAggregationController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  private static let type = ResourceType(
    GroupVersionKind(group: "rbac.authorization.k8s.io", version: "v1", kind: "ClusterRole"), plural: "clusterroles",
    isNamespaced: false)

  init(_ context: ControllerContext) {
    // One queue key for all roles, because any role may be aggregated into any other.
    let (queue, roles) = (WorkQueue<ObjectKey>(), context.informer(Self.type))
    reconciler = Reconciler(name: "clusterrole-aggregation", queue: queue, workers: 1, log: context.log) { _ in
      var failure: (any Error)?
      for role in Self.changes(among: roles.list()) {
        // A failed update of one role must not block the other roles.
        do { try await Self.applyRules(of: AnyObjectView(role), context.client) } catch { failure = error }
      }
      if let failure { throw failure }
    }
    roles.addHandler { _ in queue.add(ObjectKey(namespace: "", name: "all")) }
  }

  func run() async { await reconciler.run() }

  /// GitOps tools ignore aggregated rules by the name of their field manager. The uid keeps a deleted role deleted.
  private static func applyRules(of role: AnyObjectView, _ client: APIClient) async throws {
    let rules: Value = [
      "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "rules": role.object["rules"],
      "metadata": ["name": Value(role.name), "uid": Value(role.uid), "resourceVersion": Value(role.resourceVersion)],
    ]
    try await client.apply(type, name: role.name, rules, manager: "clusterrole-aggregation-controller")
  }

  /// The updated versions of the roles whose rules are out of date. Rules are ordered by selector, then by the name of
  /// their source role, without duplicates.
  static func changes(among roles: [Value]) -> [Value] {
    let roles = roles.sorted { ObjectKey($0) < ObjectKey($1) }
    return roles.compactMap { role in
      guard role.has("aggregationRule") else { return nil }
      var rules: [Value] = []
      for selector in role["aggregationRule"]["clusterRoleSelectors"].elements {
        guard let selector = try? LabelSelector(object: selector) else { continue }
        for other in roles where ObjectKey(other) != ObjectKey(role) && selector.matches(AnyObjectView(other).labels) {
          for rule in other["rules"].elements where !rules.contains(rule) { rules.append(rule) }
        }
      }
      guard rules != role["rules"].elements else { return nil }
      var changed = role
      changed["rules"] = .array(rules)
      return changed
    }
  }
}
