import KubeAPI

/// Divides a Service's ready endpoints among the zones, for `service.kubernetes.io/topology-mode: Auto`. Pure.
///
/// Each zone is assumed to send traffic in proportion to its workers' CPUs, and gets that share of the endpoints: its
/// own first, then those that other zones can spare. With two equal zones and pods that stand 3:1, one pod of the first
/// zone serves the second. If an endpoint would get a fifth more than its share, as with three pods there, no endpoint
/// gets a hint and proxies use them all. Source: Kubernetes, "Topology Aware Routing".
struct ZoneHints: Sendable {
  /// The event for one address family.
  struct Outcome: Equatable, Sendable {
    var addressType: String
    /// Why there are no hints; nil if there are.
    var refusal: String?

    var reason: String { refusal == nil ? "TopologyAwareHintsEnabled" : "TopologyAwareHintsDisabled" }
    var message: String { "\(refusal ?? "Topology Aware Hints has been enabled"), addressType: \(addressType)" }
  }

  /// What a node adds to its zone's share.
  struct Weight: Equatable {
    var zone: String?
    var milliCPUs: Int64

    /// Nil for a node that is not expected to run clients.
    init?(_ node: NodeView) {
      guard node.isReady, !node.isControlPlane,
        !node.labels.has("node-role.kubernetes.io/master")
      else { return nil }
      zone = ZoneHints.zone(of: node)
      milliCPUs = node.object["status"]["allocatable"]["cpu"].quantity?.milliValue ?? 0
    }
  }

  private static let overload: Double = 1.2
  /// Each zone's part of all CPUs; empty if a worker lacks a zone or CPUs.
  private var shares: [String: Double] = [:]

  init(nodes: [NodeView]) {
    var sums: [String: Double] = [:]
    for weight in nodes.compactMap(Weight.init) {
      guard let zone: String = weight.zone, weight.milliCPUs > 0 else { return }
      sums[zone, default: 0] += Double(weight.milliCPUs)
    }
    let total: Double = sums.values.reduce(0, +)
    shares = sums.mapValues { $0 / total }
  }

  static func zone(of node: NodeView) -> String? {
    node.labels["topology.kubernetes.io/zone"].string.flatMap { $0.isEmpty ? nil : $0 }
  }

  /// The annotation's older name wins over the newer, and either over `trafficDistribution`.
  static func areWanted(by service: ServiceView) -> Bool {
    let mode: String? =
      service.annotations["service.kubernetes.io/topology-aware-hints"].string
      ?? service.annotations["service.kubernetes.io/topology-mode"].string
    return mode == "Auto" || mode == "auto"
  }

  /// Adds hints to all ready endpoints of one address family, or to none.
  func apply(to groups: inout [EndpointSlices.Group], of addressType: String) -> Outcome {
    var ready: [(group: Int, index: Int, zone: String?)] = []
    for (number, group) in groups.enumerated() where group.addressType == addressType {
      for (index, endpoint) in group.endpoints.enumerated() where endpoint["conditions"]["ready"] == true {
        ready.append((number, index, endpoint["zone"].string))
      }
    }
    if let refusal: String = refusal(ready.map(\.zone)) { return Outcome(addressType: addressType, refusal: refusal) }
    for (place, zone) in zip(ready, servedZones(ready.compactMap(\.zone))) {
      groups[place.group].endpoints[place.index]["hints"]["forZones"] = [["name": Value(zone)]]
    }
    return Outcome(addressType: addressType)
  }

  /// The fewest of `count` endpoints that can carry a share of the traffic.
  private func minimum(for share: Double, of count: Int) -> Double {
    (share * Double(count) * (1 / Self.overload)).rounded(.up)
  }

  private func refusal(_ homes: [String?]) -> String? {
    let sizes: String = "(\(homes.count) endpoints, \(shares.count) zones)"
    if shares.count < 2 {
      return "Insufficient Node information: allocatable CPU or zone not specified on one or more nodes"
    }
    if homes.count < shares.count { return "Insufficient number of endpoints \(sizes)" }
    if shares.values.map({ minimum(for: $0, of: homes.count) }).reduce(0, +) > Double(homes.count) {
      return "Unable to allocate minimum required endpoints to each zone without exceeding overload threshold \(sizes)"
    }
    return homes.contains(nil) ? "One or more endpoints do not have a zone specified" : nil
  }

  /// The zone that each endpoint serves, given the zones in which they run.
  private func servedZones(_ homes: [String]) -> [String] {
    var surplus: [String: Double] = shares.mapValues {
      -max($0 * Double(homes.count), minimum(for: $0, of: homes.count))
    }
    var members: [String: [Int]] = Dictionary(grouping: homes.indices) { homes[$0] }
    for (zone, own) in members { surplus[zone]? += Double(own.count) }
    var served: [String] = homes
    while true {
      let order: [(key: String, value: Double)] = surplus.sorted { ($0.value, $0.key) < ($1.value, $1.key) }
      // Crossing zones is worth it if one side is off by a whole endpoint, and the other ends up no further off.
      guard let poorest = order.first, let richest = order.last, max(richest.value, -poorest.value) >= 1,
        min(richest.value, -poorest.value) >= 0.5, let lent: Int = members[richest.key]?.popLast()
      else { return served }
      served[lent] = poorest.key
      surplus[richest.key] = max(0, richest.value - 1)
      surplus[poorest.key] = min(0, poorest.value + 1)
    }
  }
}
