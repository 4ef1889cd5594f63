import KubeAPI

/// The pod affinity and anti-affinity terms of a pod, and those of placed pods that select it.
///
/// Matching pods are counted once a cycle, by topology domain. A pod without terms, in a cluster where no pod has any,
/// costs nothing. Source: Kubernetes, "Inter-pod affinity and anti-affinity".
struct InterPodAffinity {
  /// No preemption can resolve this one.
  static let affinityReason = "node(s) didn't match pod affinity rules"

  /// For each required affinity term: the pods that all of these terms select.
  private let required: [DomainCounts]
  /// Whether the pod matches its own required terms and no placed pod does. The first pod of such a group must be
  /// allowed to schedule somewhere.
  private let isFirst: Bool
  /// For each required anti-affinity term: the pods that it selects.
  private let antiAffinity: [DomainCounts]
  /// By topology key: placed pods whose required anti-affinity selects this pod.
  private var existingAntiAffinity: [DomainCounts] = []
  /// By topology key: the weights of the pod's preferred terms, and of placed pods' terms that select it.
  private var weights: [DomainCounts] = []

  /// - Parameter nominated: pods that count for required anti-affinity as if they were placed. Otherwise a victim's
  ///   successor would move into the domain that was cleared, and be preempted in turn.
  init(_ pod: PodView, _ snapshot: ClusterSnapshot, nominated: [NodeSlot: [PlacedPod]]) {
    let namespaces = snapshot.namespaceLabels
    func selectsPod(_ term: PodAffinityTerm) -> Bool { term.matches(pod.labels, in: pod.namespace, namespaces) }
    func classes(selectedBy terms: [PodAffinityTerm]) -> [EquivalenceClass] {
      snapshot.classes.matching(terms.map(\.labels), in: terms[0].onlyNamespace).filter { pods in
        terms.allSatisfy { $0.matches(pods.labels, in: pods.namespace, namespaces) }
      }
    }
    func counts(of term: PodAffinityTerm, selectedBy terms: [PodAffinityTerm]) -> DomainCounts {
      var counts = DomainCounts(snapshot.topology(term.topologyKey))
      for pods in classes(selectedBy: terms) { counts.add(pods) }
      return counts
    }
    func add(_ pods: EquivalenceClass, by term: PodAffinityTerm, to sums: inout [String: DomainCounts]) {
      sums[term.topologyKey, default: DomainCounts(snapshot.topology(term.topologyKey))].add(pods, weight: term.weight)
    }
    let terms = PodAffinityTerm.required("podAffinity", of: pod)
    required = terms.map { counts(of: $0, selectedBy: terms) }
    isFirst = terms.allSatisfy(selectsPod) && required.allSatisfy(\.isEmpty)
    antiAffinity = PodAffinityTerm.required("podAntiAffinity", of: pod).map { term in
      var avoided: DomainCounts = counts(of: term, selectedBy: [term])
      for (slot, pods) in nominated
      where pods.contains(where: { term.matches($0.view.labels, in: $0.view.namespace, namespaces) }) {
        avoided.addNominee(on: slot)
      }
      return avoided
    }
    var (existing, weights) = ([String: DomainCounts](), [String: DomainCounts]())
    for term in PodAffinityTerm.preferred(of: pod) {
      for pods in classes(selectedBy: [term]) { add(pods, by: term, to: &weights) }
    }
    for pods in snapshot.classes.withTerms(for: pod) {
      for term in pods.antiAffinityTerms where selectsPod(term) { add(pods, by: term, to: &existing) }
      for term in pods.scoringTerms where selectsPod(term) { add(pods, by: term, to: &weights) }
    }
    for (slot, pods) in nominated {
      for term in pods.lazy.flatMap(\.antiAffinityTerms) where selectsPod(term) {
        existing[term.topologyKey, default: DomainCounts(snapshot.topology(term.topologyKey))].addNominee(on: slot)
      }
    }
    existingAntiAffinity = Array(existing.values)
    self.weights = Array(weights.values)
  }

  var filters: Bool { !required.isEmpty || !antiAffinity.isEmpty || !existingAntiAffinity.isEmpty }
  /// The classes on which the filter's answers depend.
  var countedClasses: [EquivalenceClasses.ID] { (required + antiAffinity + existingAntiAffinity).flatMap(\.classes) }
  var scores: Bool { !weights.isEmpty }

  /// Why required terms rule a node out; nil if they don't.
  func reason(against slot: NodeSlot) -> String? {
    if !required.allSatisfy({ $0[slot].map { $0 > 0 || isFirst } ?? false }) { return Self.affinityReason }
    if antiAffinity.contains(where: { $0[slot] ?? 0 > 0 }) { return "node(s) didn't match pod anti-affinity rules" }
    if existingAntiAffinity.contains(where: { $0[slot] ?? 0 > 0 }) {
      return "node(s) didn't satisfy existing pods anti-affinity rules"
    }
    return nil
  }

  /// A node's score, not yet normalized.
  func weight(of slot: NodeSlot) -> Int64 { weights.reduce(0) { $0 + ($1[slot] ?? 0) } }
}
