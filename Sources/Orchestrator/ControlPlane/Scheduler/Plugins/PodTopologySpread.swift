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
  }

  /// No preemption can resolve this one.
  static let missingLabelReason = "node(s) didn't match pod topology spread constraints (missing required label)"
  /// The controller kinds whose pods get the default constraints.
  private static let spreadOwners = ["ReplicaSet", "ReplicationController", "StatefulSet"]

  /// `DoNotSchedule`.
  private var required: [Constraint] = []
  /// `ScheduleAnyway`.
  private var preferred: [Constraint] = []

  init(_ pod: PodView, _ snapshot: ClusterSnapshot) {
    let rules = pod.object["spec"]["topologySpreadConstraints"].elements
    for rule in rules {
      // A node is eligible only if it has the topology keys of all constraints with the same `whenUnsatisfiable`.
      let keys = rules.filter { $0["whenUnsatisfiable"] == rule["whenUnsatisfiable"] }
        .compactMap { $0["topologyKey"].string }
      let constraint = Self.constraint(rule, pod, snapshot, keys: keys)
      if rule["whenUnsatisfiable"] == "ScheduleAnyway" {
        preferred.append(constraint)
      } else {
        required.append(constraint)
      }
    }
    if rules.isEmpty, let owner = pod.controller, Self.spreadOwners.contains(owner.kind) {
      preferred = Self.defaults(owner.uid, snapshot)
    }
  }

  // MARK: Counting

  /// - Parameter keys: labels that a node must have to be eligible.
  private static func constraint(
    _ rule: Value, _ pod: PodView, _ snapshot: ClusterSnapshot, keys: [String]
  ) -> Constraint {
    let selector = PodAffinityTerm.selector(of: rule, pod)
    let key = rule["topologyKey"].string ?? ""
    let topology = snapshot.topology(key)
    var eligible = snapshot.order
    for labeled in [topology] + keys.filter({ $0 != key }).map(snapshot.topology) {
      eligible.removeAll { labeled.domain(of: $0) == nil }
    }
    let spec = pod.object["spec"]
    if rule["nodeAffinityPolicy"] != "Ignore", !pod.nodeSelector.isEmpty || !spec["affinity"]["nodeAffinity"].isNull {
      let info: PodInfo = PodInfo(pod)
      eligible.removeAll { !info.selects(snapshot.infos[$0].object) }
    }
    if rule["nodeTaintsPolicy"] == "Honor" {
      eligible.removeAll { !snapshot.infos[$0].noScheduleTaints.allSatisfy(pod.tolerates) }
    }
    var isEligible = Array(repeating: false, count: snapshot.infos.count)
    for slot in eligible { isEligible[slot] = true }
    var counts = DomainCounts(topology)
    for pods in snapshot.classes.matching([selector], in: pod.namespace) where !pods.isBeingDeleted {
      counts.add(pods) { isEligible[$0] }
    }
    let hasTooFew = rule["minDomains"].int.map { domainCount(of: eligible, in: topology) < $0 } ?? false
    return Constraint(
      key: key, maxSkew: rule["maxSkew"].integer ?? 1, counts: counts, selectsSelf: selector.matches(pod.labels),
      minimum: hasTooFew ? 0 : eligible.lazy.map { counts[$0] ?? 0 }.min() ?? 0)
  }

  /// The default constraints, which prefer to spread replicas over hosts and zones. Source: Kubernetes, "Pod Topology
  /// Spread Constraints", built-in default constraints.
  private static func defaults(_ owner: String, _ snapshot: ClusterSnapshot) -> [Constraint] {
    let siblings = snapshot.classes.owned(by: owner).filter { !$0.isBeingDeleted }
    let maxSkews: [(String, Int64)] = [(Topology.hostKey, 3), (Topology.zoneKey, 5)]
    return maxSkews.compactMap { key, maxSkew in
      var counts = DomainCounts(snapshot.topology(key))
      for pods in siblings { counts.add(pods) }
      return counts.isEmpty ? nil : Constraint(key: key, maxSkew: maxSkew, counts: counts, needsLabel: false)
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
      if count + (constraint.selectsSelf ? 1 : 0) - constraint.minimum > constraint.maxSkew {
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
    for constraint in preferred {
      let domains =
        constraint.key == Topology.hostKey ? slots.count : Self.domainCount(of: slots, in: constraint.counts.topology)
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
