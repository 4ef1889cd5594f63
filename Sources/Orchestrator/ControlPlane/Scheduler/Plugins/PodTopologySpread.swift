import Glibc
import KubeAPI

/// A pod's topology spread constraints, or the default ones, with the matching pods counted by topology domain.
///
/// Source: Kubernetes, "Pod Topology Spread Constraints".
struct PodTopologySpread {
  private struct Constraint {
    let key: String
    let maxSkew: Int64
    var counts: DomainCounts
    /// Whether the pod itself is one that the constraint selects.
    var selectsSelf = true
    /// The fewest matching pods in an eligible domain.
    var minimum: Int64 = 0
    /// Whether a node without the topology label gets the worst score. Otherwise the constraint ignores such a node.
    var needsLabel = true
    /// For each node with matching nominated pods, its domain's lead over the emptiest one once they are placed.
    var leadsWithNominees: [NodeSlot: Int64] = [:]
  }

  /// No preemption can resolve this one.
  static let missingLabelReason = "node(s) didn't match pod topology spread constraints (missing required label)"

  /// `DoNotSchedule`.
  private var required: [Constraint] = []
  /// `ScheduleAnyway`.
  private var preferred: [Constraint] = []

  init(_ pod: PodInfo, _ snapshot: ClusterSnapshot, nominated: [NodeSlot: [PlacedPod]]) {
    let rules = pod.view.object["spec"]["topologySpreadConstraints"].elements
    for rule in rules {
      // A node is eligible only if it has the topology keys of all constraints with the same `whenUnsatisfiable`.
      let keys = rules.filter { $0["whenUnsatisfiable"] == rule["whenUnsatisfiable"] }
        .compactMap { $0["topologyKey"].string }
      let constraint = Self.constraint(rule, pod, snapshot, keys: keys, nominated: nominated)
      if rule["whenUnsatisfiable"] == "ScheduleAnyway" {
        preferred.append(constraint)
      } else {
        required.append(constraint)
      }
    }
    if rules.isEmpty { preferred = Self.defaults(pod, snapshot) }
  }

  // MARK: Counting

  /// - Parameter keys: labels that a node must have to be eligible.
  private static func constraint(
    _ rule: Value, _ info: PodInfo, _ snapshot: ClusterSnapshot, keys: [String], nominated: [NodeSlot: [PlacedPod]]
  ) -> Constraint {
    let pod: PodView = info.view
    let selector = PodAffinityTerm.selector(of: rule, pod)
    let key = rule["topologyKey"].string ?? ""
    let topology = snapshot.topology(key)
    var eligible = snapshot.order
    for labeled in [topology] + keys.filter({ $0 != key }).map(snapshot.topology) {
      eligible.removeAll { labeled.domain(of: $0) == nil }
    }
    if rule["nodeAffinityPolicy"] != "Ignore", !info.selectsAllNodes {
      eligible.removeAll { !info.selects(snapshot.infos[$0].object) }
    }
    if rule["nodeTaintsPolicy"] == "Honor" {
      eligible.removeAll { !snapshot.infos[$0].noScheduleTaints.allSatisfy(pod.tolerates) }
    }
    var isEligible = Array(repeating: false, count: snapshot.infos.count)
    for slot in eligible { isEligible[slot] = true }
    var counts = DomainCounts(topology)
    // Unlike elsewhere in Kubernetes, an empty selector counts no pod here.
    let counted: LabelSelector = selector.isEverything ? .nothing : selector
    for pods in snapshot.classes.matching([counted], in: pod.namespace) where !pods.isBeingDeleted {
      counts.add(pods) { isEligible[$0] }
    }
    let hasTooFew = rule["minDomains"].int.map { domainCount(of: eligible, in: topology) < $0 } ?? false
    var constraint: Constraint = Constraint(
      key: key, maxSkew: rule["maxSkew"].integer ?? 1, counts: counts, selectsSelf: selector.matches(pod.labels),
      minimum: hasTooFew ? 0 : eligible.lazy.map { counts[$0] ?? 0 }.min() ?? 0)
    for (slot, pods) in nominated where isEligible[slot] && rule["whenUnsatisfiable"] != "ScheduleAnyway" {
      let more: Int = pods.count { $0.view.namespace == pod.namespace && counted.matches($0.view.labels) }
      guard more > 0, let placed: Int64 = counts[slot] else { continue }
      let own: Int64 = placed + Int64(more)
      var least: Int64 = hasTooFew ? 0 : own
      for other in eligible where topology.domain(of: other) != topology.domain(of: slot) {
        if least == constraint.minimum { break }
        least = min(least, counts[other] ?? 0)
      }
      constraint.leadsWithNominees[slot] = own - least
    }
    return constraint
  }

  /// The default constraints, which prefer to spread replicas over hosts and zones. Source: Kubernetes, "Pod Topology
  /// Spread Constraints", built-in default constraints.
  private static func defaults(_ pod: PodInfo, _ snapshot: ClusterSnapshot) -> [Constraint] {
    let group: SpreadGroup = snapshot.spreadGroup ?? SpreadGroup(pod.view)
    if group.isEmpty { return [] }
    let siblings: [EquivalenceClass] = group.members(among: snapshot.classes).filter { !$0.isBeingDeleted }
    let maxSkews: [(String, Int64)] = [(Topology.hostKey, 3), (Topology.zoneKey, 5)]
    return maxSkews.compactMap { key, maxSkew in
      var counts = DomainCounts(snapshot.topology(key))
      if counts.topology.size == 0 { return nil }
      // A host that the pod doesn't select is never scored, but its zone may be.
      let countsAll: Bool = key == Topology.hostKey || pod.selectsAllNodes
      for pods in siblings { counts.add(pods) { countsAll || pod.selects(snapshot.infos[$0].object) } }
      return Constraint(key: key, maxSkew: maxSkew, counts: counts, needsLabel: false)
    }
  }

  /// The number of domains that the given nodes are in. All nodes without the label count as one domain.
  private static func domainCount(of slots: [NodeSlot], in topology: Topology) -> Int {
    var isSeen = Array(repeating: false, count: topology.size + 1)
    for slot in slots { isSeen[topology.domain(of: slot) ?? topology.size] = true }
    return isSeen.count { $0 }
  }

  // MARK: Judging

  var filters: Bool { !required.isEmpty }
  /// The classes on which the filter's answers depend.
  var countedClasses: [EquivalenceClasses.ID] { required.flatMap(\.counts.classes) }

  /// Why a required constraint rules a node out; nil if none does.
  func reason(against slot: NodeSlot) -> String? {
    for constraint in required {
      guard let count = constraint.counts[slot] else { return Self.missingLabelReason }
      let lead: Int64 = constraint.leadsWithNominees[slot] ?? count - constraint.minimum
      if lead + (constraint.selectsSelf ? 1 : 0) > constraint.maxSkew {
        return "node(s) didn't match pod topology spread constraints"
      }
    }
    return nil
  }

  /// The spreading score of each node, 0...100; nil if all nodes score the same.
  ///
  /// A pod weighs more where there are more domains. Each node's sum is normalized by the largest sum, so one pod more
  /// or less matters little among many. Source: Kubernetes' plugin PodTopologySpread.
  func scores(of slots: [NodeSlot]) -> [Int64]? {
    if preferred.isEmpty { return nil }
    var sums = Array(repeating: 0.0, count: slots.count)
    var isIgnored = Array(repeating: false, count: slots.count)
    var scored: [NodeSlot] = slots
    for constraint in preferred where constraint.needsLabel { scored.removeAll { constraint.counts[$0] == nil } }
    for constraint in preferred {
      let domains =
        constraint.key == Topology.hostKey ? scored.count : Self.domainCount(of: scored, in: constraint.counts.topology)
      let weight = log(Double(domains) + 2)
      for index in slots.indices {
        if let count = constraint.counts[slots[index]] {
          sums[index] += Double(count) * weight + Double(constraint.maxSkew - 1)
        } else if constraint.needsLabel {
          isIgnored[index] = true
        }
      }
    }
    // Adding 0.5 rounds correctly because no sum is negative, and it avoids a function call to `rounded()`.
    let rounded = sums.map { Int64($0 + 0.5) }
    var (low, high) = (Int64.max, Int64(0))
    for index in slots.indices where !isIgnored[index] {
      (low, high) = (min(low, rounded[index]), max(high, rounded[index]))
    }
    let scores = slots.indices.map { isIgnored[$0] ? 0 : high == 0 ? 100 : 100 * (high + low - rounded[$0]) / high }
    let first = scores.first
    return scores.allSatisfy { $0 == first } ? nil : scores
  }
}
