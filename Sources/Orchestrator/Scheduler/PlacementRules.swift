import Glibc
import KubeAPI

/// A pod's rules beyond the node itself: pod affinity terms, topology spread constraints and volumes.
///
/// Counted once a decision, over groups of pods that are alike (`PodGroups`), into numbers by topology value (a zone, a
/// host); each node is then judged by its own labels alone. A pod without such rules, in a cluster where no pod has
/// any, costs nothing.
/// Source: Kubernetes, "Inter-pod affinity and anti-affinity", "Pod Topology Spread Constraints".
struct PlacementRules {
  /// A rule of affinity, with how many pods it matches by value of its topology key.
  private struct Term {
    var key: String
    var weight: Int64
    /// Whether the pod itself is one that the rule speaks of.
    var matchesSelf: Bool
    var counts: [String: Int64] = [:]
  }

  private struct Spread {
    var key: String
    var maxSkew: Int64
    var isRequired: Bool
    var matchesSelf: Bool
    var counts: [String: Int64] = [:]
    var minimum: Int64 = 0
    /// Whether a node without the label is as good as the worst; else the rule says nothing of it.
    var needsLabel = true
  }

  static let host = "kubernetes.io/hostname"
  static let zone = "topology.kubernetes.io/zone"
  /// Whose pods are spread where they say nothing of it themselves.
  private static let spreadOwners = ["ReplicaSet", "ReplicationController", "StatefulSet"]

  /// Objections that no pod's leaving could overcome.
  static let missingLabel = "node(s) didn't match pod topology spread constraints (missing required label)"
  static let lonely = "node(s) didn't match pod affinity rules"

  let volumes: VolumeRules
  private var affinity: [Term] = []
  private var antiAffinity: [Term] = []
  private var preferred: [Term] = []
  private var spreads: [Spread] = []
  /// Places where a pod stands that doesn't want this one near: topology key and values.
  private var forbidden: [String: Set<String>] = [:]
  /// How much pods that are there like this one near: by topology key and value.
  private var welcome: [String: [String: Int64]] = [:]

  init(_ pod: PodView, _ snapshot: ClusterSnapshot) {
    volumes = VolumeRules(pod, snapshot)
    affinity = Self.terms(PodAffinityTerm.required("podAffinity", of: pod), of: pod, snapshot, areOfOnePod: true)
    antiAffinity = Self.terms(PodAffinityTerm.required("podAntiAffinity", of: pod), of: pod, snapshot)
    preferred = Self.terms(PodAffinityTerm.preferred(of: pod), of: pod, snapshot)
    for group in snapshot.groups.withAffinity {
      func matchesPod(_ rule: PodAffinityTerm) -> Bool {
        rule.matches(pod.labels, in: pod.namespace, snapshot.namespaceLabels)
      }
      let (antiAffinityTerms, scoringTerms) = (
        group.antiAffinityTerms.filter(matchesPod), group.scoringTerms.filter(matchesPod)
      )
      if antiAffinityTerms.isEmpty, scoringTerms.isEmpty { continue }
      for (node, count) in group.counts {
        guard let labels = snapshot.nodes[node]?.object.labels else { continue }
        for rule in antiAffinityTerms {
          if let value = labels[rule.topologyKey].string { forbidden[rule.topologyKey, default: []].insert(value) }
        }
        for rule in scoringTerms {
          if let value = labels[rule.topologyKey].string {
            welcome[rule.topologyKey, default: [:]][value, default: 0] += count * rule.weight
          }
        }
      }
    }
    let constraints = pod.object["spec"]["topologySpreadConstraints"].elements
    spreads = constraints.map { rule in
      // Nodes that another rule of this kind rules out are in no domain.
      let keys = constraints.filter { $0["whenUnsatisfiable"] == rule["whenUnsatisfiable"] }
        .compactMap { $0["topologyKey"].string }
      return Self.spread(rule, pod, snapshot, keys: keys)
    }
    if constraints.isEmpty, let owner = pod.controller, Self.spreadOwners.contains(owner.kind) {
      spreads = Self.defaultSpreads(owner.uid, snapshot)
    }
  }

  // MARK: Counting

  /// - Parameter areOfOnePod: whether only pods count that all the rules speak of, as where several are required.
  private static func terms(
    _ rules: [PodAffinityTerm], of pod: PodView, _ snapshot: ClusterSnapshot, areOfOnePod: Bool = false
  ) -> [Term] {
    let namespaces = snapshot.namespaceLabels
    return rules.map { rule in
      var term = Term(
        key: rule.topologyKey, weight: rule.weight, matchesSelf: rule.matches(pod.labels, in: pod.namespace, namespaces)
      )
      let all = areOfOnePod ? rules : [rule]
      for group in snapshot.groups.all
      where all.allSatisfy({ $0.matches(group.labels, in: group.namespace, namespaces) }) {
        for (node, count) in group.counts {
          guard let value = snapshot.nodes[node]?.object.labels[rule.topologyKey].string else { continue }
          term.counts[value, default: 0] += count
        }
      }
      return term
    }
  }

  /// - Parameter keys: labels that a node must have to count.
  private static func spread(
    _ rule: Value, _ pod: PodView, _ snapshot: ClusterSnapshot, keys: [String]
  ) -> Spread {
    let subjects = PodAffinityTerm.selector(of: rule, pod)
    let key = rule["topologyKey"].string ?? ""
    var spread = Spread(
      key: key, maxSkew: rule["maxSkew"].integer ?? 1,
      isRequired: rule["whenUnsatisfiable"] != "ScheduleAnyway",
      matchesSelf: subjects.matches(pod.labels))
    // The place of each node that counts.
    var places: [String: String] = [:]
    for node in snapshot.nodes.values {
      guard let value = node.object.labels[key].string,
        keys.allSatisfy({ node.object.labels[$0].string != nil })
      else { continue }
      // Places where the pod couldn't go anyway are no domains.
      if rule["nodeAffinityPolicy"] != "Ignore",
        !NodeSelector.allows(node.object, spec: pod.object["spec"])
      {
        continue
      }
      if rule["nodeTaintsPolicy"] == "Honor",
        node.object.taints.contains(where: {
          ["NoSchedule", "NoExecute"].contains($0["effect"].string) && !pod.tolerates($0)
        })
      {
        continue
      }
      places[node.object.name] = value
      spread.counts[value] = 0
    }
    for group in snapshot.groups.all
    where group.namespace == pod.namespace && !group.isBeingDeleted && subjects.matches(group.labels) {
      for (node, count) in group.counts {
        if let value = places[node] { spread.counts[value, default: 0] += count }
      }
    }
    spread.minimum = spread.counts.values.min() ?? 0
    if let domains = rule["minDomains"].integer, Int64(spread.counts.count) < domains {
      spread.minimum = 0
    }
    return spread
  }

  /// Replicas would rather not share a host, nor a zone.
  ///
  /// Source: Kubernetes, "Pod Topology Spread Constraints", built-in default constraints.
  private static func defaultSpreads(_ owner: String, _ snapshot: ClusterSnapshot) -> [Spread] {
    let siblings = snapshot.groups.owned(by: owner).filter { !$0.isBeingDeleted }
    if siblings.isEmpty { return [] }
    func spread(_ key: String, maxSkew: Int64, _ labels: [String: String]) -> Spread {
      var spread = Spread(key: key, maxSkew: maxSkew, isRequired: false, matchesSelf: true, needsLabel: false)
      for group in siblings {
        for (node, count) in group.counts {
          if let value = labels[node] { spread.counts[value, default: 0] += count }
        }
      }
      return spread
    }
    return [spread(host, maxSkew: 3, snapshot.hosts), spread(zone, maxSkew: 5, snapshot.zones)]
      .filter { !$0.counts.isEmpty }
  }

  // MARK: Judging

  /// The reason that spreading gives against a node; nil if there is none.
  func spreadObjection(_ node: NodeView) -> String? {
    for spread in spreads where spread.isRequired {
      guard let value = node.labels[spread.key].string else {
        return Self.missingLabel
      }
      let count = (spread.counts[value] ?? 0) + (spread.matchesSelf ? 1 : 0)
      if count - spread.minimum > spread.maxSkew {
        return "node(s) didn't match pod topology spread constraints"
      }
    }
    return nil
  }

  /// Why required pod affinity or anti-affinity rules a node out; nil if it doesn't.
  func podAffinityObjection(_ node: NodeView) -> String? {
    if !satisfiesAffinity(node) { return Self.lonely }
    if antiAffinity.contains(where: { count($0, node) > 0 }) {
      return "node(s) didn't match pod anti-affinity rules"
    }
    for (key, values) in forbidden {
      if let value = node.labels[key].string, values.contains(value) {
        return "node(s) didn't satisfy existing pods anti-affinity rules"
      }
    }
    return nil
  }

  /// Whether affinity terms score nodes: those of this pod, or those of placed pods that select it.
  var hasPreferredPodAffinity: Bool { !preferred.isEmpty || !welcome.isEmpty }
  var hasPreferredSpread: Bool { spreads.contains { !$0.isRequired } }

  private func count(_ term: Term, _ node: NodeView) -> Int64 {
    node.labels[term.key].string.flatMap { term.counts[$0] } ?? 0
  }

  private func satisfiesAffinity(_ node: NodeView) -> Bool {
    if affinity.isEmpty { return true }
    guard affinity.allSatisfy({ node.labels[$0.key].string != nil }) else { return false }
    if affinity.allSatisfy({ count($0, node) > 0 }) { return true }
    // The first of a group that wants to be together has to go somewhere.
    return affinity.allSatisfy { $0.matchesSelf && $0.counts.isEmpty }
  }

  /// A node's score from pod affinity terms.
  func affinity(_ node: NodeView) -> Int64 {
    var affinity = preferred.reduce(0) { $0 + $1.weight * count($1, node) }
    for (key, values) in welcome { affinity += node.labels[key].string.flatMap { values[$0] } ?? 0 }
    return affinity
  }

  /// How well each node keeps pods apart, 0...100; nil where that tells no two nodes apart.
  ///
  /// A pod more in a place counts the more, the more places there are; and what it counts is seen against how full the
  /// fullest is, so that among many pods one more or less says little. Source: Kubernetes' plugin PodTopologySpread.
  func spreadPoints(_ nodes: [NodeView]) -> [Int64]? {
    var crowds = Array(repeating: 0.0, count: nodes.count)
    var isOutside = Array(repeating: false, count: nodes.count)
    for spread in spreads where !spread.isRequired {
      let places = nodes.map { $0.labels[spread.key].string }
      let weight = log(Double(spread.key == Self.host ? nodes.count : Set(places).count) + 2)
      for (index, place) in places.enumerated() {
        if let place {
          crowds[index] += Double(spread.counts[place] ?? 0) * weight + Double(spread.maxSkew - 1)
        } else if spread.needsLabel {
          isOutside[index] = true
        }
      }
    }
    let rounded = crowds.map { Int64($0.rounded()) }
    let inside = zip(rounded, isOutside).filter { !$0.1 }.map(\.0)
    let (low, high) = (inside.min() ?? 0, inside.max() ?? 0)
    let points = zip(rounded, isOutside).map { crowd, isOutside in
      isOutside ? 0 : high == 0 ? 100 : 100 * (high + low - crowd) / high
    }
    return points.allSatisfy { $0 == points.first } ? nil : points
  }
}

extension PodView {
  /// Whether the binding of another pod can make this one fit.
  var hasPodAffinityOrSpread: Bool {
    !object["spec"]["affinity"]["podAffinity"].isEmpty || !object["spec"]["topologySpreadConstraints"].isEmpty
  }
}
