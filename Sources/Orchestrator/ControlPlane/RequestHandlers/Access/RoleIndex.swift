import KubeAPI
import Primitives

/// The cache's bindings by subject and namespace, and the rules of the roles that requests have needed.
///
/// An update costs as much as the objects that changed, and a look-up as much as the bindings that it returns.
struct RoleIndex {
  /// What one binding gives to one user or group.
  struct Grant {
    let binding: StoredObject
    /// The binding's `roleRef`.
    let role: Value
    /// `User:` or `Group:`, and the name.
    let subject: String
    fileprivate let roleKey: String
    /// Filled in by a look-up.
    var rules: [AccessRule] = []
  }

  /// Where roles and bindings lie in the cache.
  private enum Place: String, CaseIterable {
    case clusterRoles = "/registry/clusterroles/"
    case clusterRoleBindings = "/registry/clusterrolebindings/"
    case roles = "/registry/roles/"
    case roleBindings = "/registry/rolebindings/"
  }

  private struct Source {
    let place: Place
    let change: WatchCache.LastChange
    var revision: Revision?
    var lastEvent: WatchCache.Event?
  }

  private let cache: WatchCache
  private var sources: [Source]
  /// By namespace ("" for the cluster) and subject, in the order of the bindings' keys. No level is empty.
  private var grants: [String: [ExactString: [Grant]]] = [:]
  /// Rules by the role's key. ClusterRoles are cached separately, since a change to one may change the ClusterRoles
  /// that aggregate it.
  private var roleRules: [ExactString: [AccessRule]] = [:]
  private var clusterRoleRules: [ExactString: [AccessRule]] = [:]
  /// How many roles and bindings were parsed.
  private(set) var steps: Int = 0

  init(cache: WatchCache) {
    self.cache = cache
    sources = Place.allCases.map { Source(place: $0, change: cache.followChanges(below: $0.rawValue)) }
  }

  /// The user's cluster-wide grants, plus the grants in `namespace` unless it is empty.
  mutating func grants(of user: UserInfo, in namespace: String) -> [Grant] {
    update()
    var found: [Grant] = []
    let (everywhere, local): ([ExactString: [Grant]]?, [ExactString: [Grant]]?) = (grants[""], grants[namespace])
    for subject in [ExactString("User:" + user.name)] + user.groups.map({ ExactString("Group:" + $0) }) {
      found += everywhere?[subject] ?? []
      if !namespace.isEmpty { found += local?[subject] ?? [] }
    }
    for index in found.indices { found[index].rules = rules(at: found[index].roleKey) ?? [] }
    return found
  }

  /// The rules of the role that a binding of a namespace refers to; nil if there is no such role.
  mutating func rules(of reference: Value, in namespace: String) -> [AccessRule]? {
    update()
    return rules(at: Self.key(ofRole: reference, namespace))
  }

  private mutating func update() {
    for index in sources.indices where sources[index].revision != sources[index].change.revision {
      let place: Place = sources[index].place
      sources[index].revision = sources[index].change.revision
      let (events, all) = cache.changes(below: place.rawValue, after: &sources[index].lastEvent)
      switch place {
      case .clusterRoles: clusterRoleRules = [:]
      case .roles:
        if all != nil { roleRules = [:] }
        for event in events { roleRules[ExactString(event.object.key)] = nil }
      case .clusterRoleBindings, .roleBindings:
        if all != nil { grants = grants.filter { $0.key.isEmpty == (place == .roleBindings) } }
        for binding in all ?? [] { set(binding, at: place, isPresent: true) }
        for event in events {
          if let previous = event.previous { set(previous, at: place, isPresent: false) }
          if !event.isDeletion { set(event.object, at: place, isPresent: true) }
        }
      }
    }
  }

  private mutating func set(_ binding: StoredObject, at place: Place, isPresent: Bool) {
    let (value, namespace): (Value, String) = (binding.value, place == .roleBindings ? binding.namespace : "")
    // A damaged RoleBinding must not count for the whole cluster.
    if place == .roleBindings, namespace.isEmpty { return }
    steps += 1
    let roleKey: String = Self.key(ofRole: value["roleRef"], namespace)
    for subject in value["subjects"].elements.map({ Self.key(ofSubject: $0, namespace) }) {
      var own: [Grant] = grants[namespace]?.removeValue(forKey: ExactString(subject)) ?? []
      let position: Int = own.partitioningIndex { !$0.binding.key.utf8.lexicographicallyPrecedes(binding.key.utf8) }
      if position < own.count, own[position].binding.key.hasSameBytes(as: binding.key) { own.remove(at: position) }
      if isPresent {
        own.insert(Grant(binding: binding, role: value["roleRef"], subject: subject, roleKey: roleKey), at: position)
      }
      if !own.isEmpty { grants[namespace, default: [:]][ExactString(subject)] = own }
    }
    if grants[namespace]?.isEmpty == true { grants[namespace] = nil }
  }

  /// The index key of a binding's subject. A service account is indexed under its user name.
  private static func key(ofSubject subject: Value, _ namespace: String) -> String {
    let name: String = subject["name"].string ?? ""
    guard subject["kind"] == "ServiceAccount" else { return "\(subject["kind"].string ?? ""):\(name)" }
    // A service account subject without a namespace is in the binding's namespace.
    let home: String = subject["namespace"].isEmpty ? namespace : subject["namespace"].string ?? ""
    return "User:system:serviceaccount:\(home):\(name)"
  }

  private static func key(ofRole reference: Value, _ namespace: String) -> String {
    (reference["kind"] == "ClusterRole" ? Place.clusterRoles.rawValue : "\(Place.roles.rawValue)\(namespace)/")
      + (reference["name"].string ?? "")
  }

  private mutating func rules(at key: String) -> [AccessRule]? {
    if let known = clusterRoleRules[ExactString(key)] ?? roleRules[ExactString(key)] { return known }
    let place: Place = key.utf8.starts(with: Place.roles.rawValue.utf8) ? .roles : .clusterRoles
    guard let role = cache.get(key: key, prefix: place.rawValue) else { return nil }
    steps += 1
    let rules: [AccessRule] = aggregatedRules(of: role, at: place, seen: [ExactString(role.name)])
    if place == .roles { roleRules[ExactString(key)] = rules } else { clusterRoleRules[ExactString(key)] = rules }
    return rules
  }

  /// - Parameter seen: roles that are aggregated already: two may select each other.
  private func aggregatedRules(of role: StoredObject, at place: Place, seen: Set<ExactString>) -> [AccessRule] {
    let value: Value = role.value
    let own: [AccessRule] = value["rules"].elements.map(AccessRule.init)
    let selectors: [LabelSelector] = value["aggregationRule"]["clusterRoleSelectors"].elements
      .compactMap { try? LabelSelector(object: $0) }
    guard place == .clusterRoles, !selectors.isEmpty else { return own }
    let selected: [StoredObject] = cache.list(prefix: place.rawValue, namespace: nil).objects.filter { other in
      !seen.contains(ExactString(other.name)) && selectors.contains { $0.matches(other.labels) }
    }
    // The controllers copy the aggregated rules into the role a little later. Apply them immediately, and skip the ones
    // already copied.
    return own
      + selected.flatMap { aggregatedRules(of: $0, at: place, seen: seen.union([ExactString($0.name)])) }.filter {
        !own.contains($0)
      }
  }
}
