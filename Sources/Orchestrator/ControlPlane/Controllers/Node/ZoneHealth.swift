import HostEnvironment
import KubeAPI

/// Counts the ready nodes of each zone, and decides when the pods of a lost node may begin to leave.
///
/// | state | evictions start |
/// |---|---|
/// | a few nodes of a zone are lost, or all of them | at the normal rate, in each zone by itself |
/// | most of a zone is lost | slowly, or not at all in a small zone: the pods would overload the rest |
/// | all zones are lost | never, and those under way are cancelled: the control plane is probably cut off |
///
/// Source: Kubernetes, "Nodes", "Rate limits on eviction".
struct ZoneHealth {
  private struct Member: Equatable {
    /// The region and the zone, which are empty for a node without such labels.
    var zone: [String]
    /// Nil for a node that is excluded from its zone's health.
    var isReady: Bool?
  }

  private struct Zone {
    /// The number of members for each value of `Member.isReady`.
    var counts: [Bool?: Int] = [:]
    var lastTurn: (node: String, time: MonotonicTime)?
  }

  /// A node keeps its turn for this long, in case the write of its taint meets a conflict.
  private static let retryTime: Duration = .milliseconds(500)

  private let monitoring: NodeMonitoring
  private var members: [String: Member] = [:]
  private var zones: [[String]: Zone] = [:]
  /// The sums of all zones' counts.
  private var totals: [Bool?: Int] = [:]

  init(_ monitoring: NodeMonitoring) { self.monitoring = monitoring }

  var areAllLost: Bool { totals[true, default: 0] == 0 && totals[false, default: 0] > 0 }

  /// A silent node counts as lost before its status says so, so that nodes that fail together are judged together.
  mutating func note(_ node: NodeView, isSilent: Bool) {
    let labels: Value = node.labels
    let zone: [String] = ["region", "zone"].map {
      labels["failure-domain.beta.kubernetes.io/" + $0].string ?? labels["topology.kubernetes.io/" + $0].string ?? ""
    }
    let isExcluded: Bool = labels.has("node.kubernetes.io/exclude-disruption")
    let member: Member = Member(zone: zone, isReady: isExcluded ? nil : node.isReady && !isSilent)
    guard member != members[node.name] else { return }
    count(member, 1)
    if let former = members.updateValue(member, forKey: node.name) { count(former, -1) }
  }

  mutating func forget(_ node: String) {
    if let former = members.removeValue(forKey: node) { count(former, -1) }
  }

  private mutating func count(_ member: Member, _ change: Int) {
    totals[member.isReady, default: 0] += change
    zones[member.zone, default: Zone()].counts[member.isReady, default: 0] += change
    if zones[member.zone]?.counts.values.max() == 0 { zones[member.zone] = nil }
  }

  /// Gives a node its zone's next turn, if that is due.
  ///
  /// - Returns: nil if the node has the turn; otherwise when to ask again.
  mutating func takeTurn(_ node: String, now: MonotonicTime) -> Duration? {
    guard !areAllLost, let name = members[node]?.zone, let zone = zones[name] else { return monitoring.period }
    let rate: Double = monitoring.evictionRate(ready: zone.counts[true] ?? 0, notReady: zone.counts[false] ?? 0)
    guard rate > 0 else { return monitoring.period }
    if let last = zone.lastTurn {
      if last.node == node, now - last.time < Self.retryTime { return nil }
      let seconds: Double = 1 / rate - (now - last.time) / .seconds(1)
      if seconds > 0 { return .seconds(min(seconds, monitoring.period / .seconds(1))) + .milliseconds(1) }
    }
    zones[name]?.lastTurn = (node, now)
    return nil
  }
}
