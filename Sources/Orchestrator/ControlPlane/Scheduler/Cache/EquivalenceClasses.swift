import KubeAPI
import Primitives

/// Placed pods that affinity terms and spread constraints can't tell apart, counted by node.
struct EquivalenceClass: Sendable {
  let namespace: String
  let labels: Value
  let isBeingDeleted: Bool
  /// The uid of the controller that made the pods.
  let owner: String?
  /// The pods' required anti-affinity terms.
  let antiAffinityTerms: [PodAffinityTerm]
  /// The terms that score nodes for other pods: all preferred ones, and required affinity terms with weight 1.
  let scoringTerms: [PodAffinityTerm]
  /// How many pods each node has, in the order of the slots. No count is zero.
  private(set) var counts: [(slot: Int32, count: Int32)] = []
  /// What the pods have in common, as JSON.
  fileprivate let traits: String

  fileprivate init(_ pod: PodView, traits: String) {
    self.traits = traits
    namespace = pod.namespace
    labels = pod.labels
    isBeingDeleted = pod.isBeingDeleted
    owner = pod.controllerUID
    antiAffinityTerms = PodAffinityTerm.required("podAntiAffinity", of: pod)
    scoringTerms = PodAffinityTerm.required("podAffinity", of: pod) + PodAffinityTerm.preferred(of: pod)
  }

  fileprivate mutating func add(_ difference: Int32, on slot: NodeSlot) {
    let index = counts.partitioningIndex { $0.slot >= slot }
    if index == counts.count || counts[index].slot != slot { counts.insert((Int32(slot), 0), at: index) }
    counts[index].count += difference
    if counts[index].count == 0 { counts.remove(at: index) }
  }
}

/// The classes of all placed pods.
///
/// The replicas of one template are one class. So a scheduling cycle matches a selector once for each template, not once
/// for each pod, and asks only those classes for terms of their own that have any.
struct EquivalenceClasses: Sendable {
  typealias ID = Int

  private var classes: [ID: EquivalenceClass] = [:]
  private var byTraits: [String: ID] = [:]
  private var byOwner: [String: Set<ID>] = [:]
  private var byNamespace: [String: Set<ID>] = [:]
  /// The classes whose pods have affinity or anti-affinity terms.
  private var idsWithAffinity: Set<ID> = []
  private var nextID = 0

  var all: Dictionary<ID, EquivalenceClass>.Values { classes.values }
  var withAffinity: [EquivalenceClass] { idsWithAffinity.compactMap { classes[$0] } }
  /// Those that one controller made.
  func owned(by uid: String) -> [EquivalenceClass] { byOwner[uid, default: []].compactMap { classes[$0] } }
  func within(_ namespace: String) -> [EquivalenceClass] {
    byNamespace[namespace, default: []].compactMap { classes[$0] }
  }

  /// Counts a pod on a node.
  ///
  /// - Returns: its class, for `remove`.
  mutating func add(_ pod: PodView, on slot: NodeSlot) -> ID {
    let affinity = pod.object["spec"]["affinity"]
    let traits: Value = [
      Value(pod.namespace), pod.labels, Value(pod.isBeingDeleted), affinity["podAffinity"],
      affinity["podAntiAffinity"], Value(pod.controllerUID),
    ]
    let text = traits.jsonString
    let id = byTraits[text] ?? insert(EquivalenceClass(pod, traits: text))
    classes[id]?.add(1, on: slot)
    return id
  }

  private mutating func insert(_ new: EquivalenceClass) -> ID {
    nextID += 1
    classes[nextID] = new
    byTraits[new.traits] = nextID
    byNamespace[new.namespace, default: []].insert(nextID)
    if let owner = new.owner { byOwner[owner, default: []].insert(nextID) }
    if !new.antiAffinityTerms.isEmpty || !new.scoringTerms.isEmpty { idsWithAffinity.insert(nextID) }
    return nextID
  }

  mutating func remove(_ id: ID, from slot: NodeSlot) {
    classes[id]?.add(-1, on: slot)
    guard classes[id]?.counts.isEmpty == true, let gone = classes.removeValue(forKey: id) else { return }
    func remove(from index: inout [String: Set<ID>], _ key: String) {
      index[key]?.remove(id)
      if index[key]?.isEmpty == true { index[key] = nil }
    }
    byTraits[gone.traits] = nil
    idsWithAffinity.remove(id)
    remove(from: &byNamespace, gone.namespace)
    if let owner = gone.owner { remove(from: &byOwner, owner) }
  }
}
