import KubeAPI

/// Placed pods in groups that pod affinity terms can't tell apart, counted by node.
///
/// The replicas of one template are alike to such rules. So a decision matches rules once for each template, not once
/// for each of its pods, and asks only those pods for rules of their own that have any.
struct PodGroups: Sendable {
  struct Group: Sendable {
    let namespace: String
    let labels: Value
    let isBeingDeleted: Bool
    /// The uid of the controller that made the pods.
    let owner: String?
    /// The pods' required anti-affinity terms.
    let antiAffinityTerms: [PodAffinityTerm]
    /// The terms that score nodes for other pods: all preferred ones, and required affinity terms with weight 1.
    let scoringTerms: [PodAffinityTerm]
    /// How many pods there are, by node.
    fileprivate(set) var counts: [String: Int64] = [:]

    fileprivate init(_ pod: PodView) {
      namespace = pod.namespace
      labels = pod.labels
      isBeingDeleted = pod.isBeingDeleted
      owner = pod.controllerUID
      antiAffinityTerms = PodAffinityTerm.required("podAntiAffinity", of: pod)
      scoringTerms = PodAffinityTerm.required("podAffinity", of: pod) + PodAffinityTerm.preferred(of: pod)
    }
  }

  /// What the pods of a group have in common, as JSON.
  typealias Key = String

  private var groups: [Key: Group] = [:]
  /// The groups whose pods have affinity or anti-affinity terms.
  private var keysWithAffinity: Set<Key> = []
  private var keysByOwner: [String: Set<Key>] = [:]

  var all: Dictionary<Key, Group>.Values { groups.values }
  var withAffinity: [Group] { keysWithAffinity.compactMap { groups[$0] } }
  /// Those that one controller made.
  func owned(by uid: String) -> [Group] { keysByOwner[uid, default: []].compactMap { groups[$0] } }

  /// Counts a pod on a node.
  ///
  /// - Returns: its group, for `remove`.
  mutating func add(_ pod: PodView, on node: String) -> Key {
    let affinity = pod.object["spec"]["affinity"]
    let traits: Value = [
      Value(pod.namespace), pod.labels, Value(pod.isBeingDeleted), affinity["podAffinity"],
      affinity["podAntiAffinity"], Value(pod.controllerUID),
    ]
    let key = traits.jsonString
    if groups[key] == nil {
      let group = Group(pod)
      groups[key] = group
      if let owner = group.owner { keysByOwner[owner, default: []].insert(key) }
      if !group.antiAffinityTerms.isEmpty || !group.scoringTerms.isEmpty { keysWithAffinity.insert(key) }
    }
    groups[key]?.counts[node, default: 0] += 1
    return key
  }

  mutating func remove(_ key: Key, from node: String) {
    guard let count = groups[key]?.counts[node] else { return }
    groups[key]?.counts[node] = count > 1 ? count - 1 : nil
    guard let group = groups[key], group.counts.isEmpty else { return }
    groups[key] = nil
    keysWithAffinity.remove(key)
    guard let owner = group.owner else { return }
    keysByOwner[owner]?.remove(key)
    if keysByOwner[owner]?.isEmpty == true { keysByOwner[owner] = nil }
  }
}
