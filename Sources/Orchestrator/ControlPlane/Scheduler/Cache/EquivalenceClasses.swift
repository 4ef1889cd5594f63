import KubeAPI
import Primitives

/// A group of placed pods that are identical for affinity terms and spread constraints, counted by node.
struct EquivalenceClass: Sendable {
  let id: EquivalenceClasses.ID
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

  fileprivate var terms: [PodAffinityTerm] { antiAffinityTerms + scoringTerms }

  fileprivate init(_ pod: PodView, id: EquivalenceClasses.ID, traits: String) {
    self.id = id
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
/// The replicas of one template are one class. Indexes lead from a selector to its classes, and from a pod to the
/// classes whose terms select it, so a scheduling cycle reads no other application's pods.
///
/// StatefulSets and indexed Jobs number their pods in labels. Their class leaves those labels out. For the rare selector
/// that names one, each such pod also counts in a class of its own.
struct EquivalenceClasses: Sendable {
  typealias ID = Int

  private struct TermID: Hashable {
    let owner: ID
    let position: Int
  }

  private static let ordinalLabels: [String] = [
    "statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index", "batch.kubernetes.io/job-completion-index",
  ]
  /// The namespace key that stands for all namespaces in the indexes.
  private static let anywhere: String = "*"

  private var classes: [ID: EquivalenceClass] = [:]
  private var byTraits: [String: ID] = [:]
  private var byOwner: [String: Set<ID>] = [:]
  /// Each pod is counted exactly once in each of these two indexes.
  private var bySharedLabels: LabelIndex<ID> = LabelIndex()
  private var byAllLabels: LabelIndex<ID> = LabelIndex()
  private var terms: SelectorIndex<TermID> = SelectorIndex()
  private var nextID = 0

  var all: Dictionary<ID, EquivalenceClass>.Values { classes.values }

  /// The classes of the pods that one controller owns.
  func owned(by uid: String) -> [EquivalenceClass] { byOwner[uid, default: []].compactMap { classes[$0] } }

  /// The classes that match all of the selectors.
  ///
  /// - Parameter namespace: nil for all namespaces.
  func matching(_ selectors: [LabelSelector], in namespace: String?) -> [EquivalenceClass] {
    (Self.namesOrdinal(selectors) ? byAllLabels : bySharedLabels)
      .candidates(for: selectors.first ?? .everything, in: namespace ?? Self.anywhere)
      .compactMap { classes[$0] }.filter { pods in selectors.allSatisfy { $0.matches(pods.labels) } }
  }

  private static func namesOrdinal(_ selectors: [LabelSelector]) -> Bool {
    selectors.contains { $0.requirements.contains { ordinalLabels.contains($0.key) } }
  }

  /// The classes with an affinity or anti-affinity term that may select the pod.
  func withTerms(for pod: PodView) -> [EquivalenceClass] {
    Set([pod.namespace, Self.anywhere].flatMap { terms.matching(pod.labels, in: $0) }.map(\.owner))
      .compactMap { classes[$0] }
  }

  /// The pod's fields that determine its classes.
  static func traits(of pod: PodView) -> Value {
    let affinity: Value = pod.object["spec"]["affinity"]
    return [
      Value(pod.namespace), pod.labels, Value(pod.isBeingDeleted), affinity["podAffinity"],
      affinity["podAntiAffinity"], Value(pod.controllerUID),
    ]
  }

  /// Counts a pod on a node.
  ///
  /// - Returns: its classes, for `remove`.
  mutating func add(_ pod: PodView, on slot: NodeSlot) -> [ID] {
    // Keep the ordinal labels if one of the pod's own terms selects by them, as it can with `matchLabelKeys`.
    guard Self.ordinalLabels.contains(where: pod.labels.has),
      !Self.namesOrdinal(PodAffinityTerm.all(of: pod).map(\.labels))
    else { return [add(pod, on: slot, isShared: true, hasAllLabels: true)] }
    var (shared, own): (Value, Value) = (pod.object, ["metadata": pod.object["metadata"]])
    for key in Self.ordinalLabels { shared["metadata"]["labels"].remove(key) }
    own["metadata"].remove("ownerReferences")
    return [
      add(PodView(shared), on: slot, isShared: true, hasAllLabels: false),
      add(PodView(own), on: slot, isShared: false, hasAllLabels: true),
    ]
  }

  private mutating func add(_ pod: PodView, on slot: NodeSlot, isShared: Bool, hasAllLabels: Bool) -> ID {
    let traits: String = Self.traits(of: pod).jsonString + (hasAllLabels ? "" : "+")
    if let id: ID = byTraits[traits] {
      classes[id]?.add(1, on: slot)
      return id
    }
    nextID += 1
    var new: EquivalenceClass = EquivalenceClass(pod, id: nextID, traits: traits)
    new.add(1, on: slot)
    (classes[new.id], byTraits[traits]) = (new, new.id)
    if let owner: String = new.owner { byOwner[owner, default: []].insert(new.id) }
    for namespace in [new.namespace, Self.anywhere] {
      if isShared { bySharedLabels.insert(new.id, labels: new.labels, in: namespace) }
      if hasAllLabels { byAllLabels.insert(new.id, labels: new.labels, in: namespace) }
    }
    for (position, term) in new.terms.enumerated() {
      terms.insert(
        TermID(owner: new.id, position: position), selector: term.labels, in: term.onlyNamespace ?? Self.anywhere)
    }
    return new.id
  }

  mutating func remove(_ ids: [ID], from slot: NodeSlot) {
    for id in ids {
      classes[id]?.add(-1, on: slot)
      guard classes[id]?.counts.isEmpty == true, let gone: EquivalenceClass = classes.removeValue(forKey: id) else {
        continue
      }
      byTraits[gone.traits] = nil
      if let owner: String = gone.owner { byOwner.remove(id, at: owner) }
      for namespace in [gone.namespace, Self.anywhere] {
        bySharedLabels.remove(id, labels: gone.labels, in: namespace)
        byAllLabels.remove(id, labels: gone.labels, in: namespace)
      }
      for position in gone.terms.indices { terms.remove(TermID(owner: id, position: position)) }
    }
  }
}
