import ClusterPlan
import KubeAPI
import KubeYAML
import Primitives

/// Finds a cluster's address ranges in its objects, for a snapshot of the store alone.
public struct StoredNetwork: Sendable {
  public let network: ClusterNetwork
  /// The nodes' lowest and highest ranges if the pod range is only a guess that covers them; otherwise nil.
  public let nodeRanges: [CIDR]?

  /// Nil if the objects name no Service range.
  public init?(_ state: PastState) throws {
    func data(_ name: String) throws -> Value {
      let key: String = "/registry/configmaps/kube-system/" + name
      return try state.objects(below: key) { $0 == key }.first?.object["data"] ?? .null
    }
    let services: [Value] = try state.objects(below: "/registry/servicecidrs/kubernetes").map(\.object)
    self.init(
      own: try data("martlet-network"), kubeadm: try data("kubeadm-config")["ClusterConfiguration"].string,
      services: services.first?["spec"]["cidrs"].strings ?? [],
      nodes: try state.objects(below: PastState.nodesPrefix).flatMap { $0.object["spec"]["podCIDRs"].strings })
  }

  init?(own: Value, kubeadm: String?, services: [String], nodes: [String]) {
    let recorded: [String: String] = Dictionary(own.members.map { ($0.key, $0.value.string ?? "") }) { $1 }
    if let network = ClusterNetwork(values: recorded) {
      (self.network, nodeRanges) = (network, nil)
      return
    }
    let settings: Value = kubeadm.flatMap { try? YAML.document(in: Array($0.utf8)) }?["networking"] ?? .null
    guard
      let services = CIDR.networks(services.joined(separator: ","))
        ?? settings["serviceSubnet"].string.flatMap(CIDR.networks)
    else { return nil }
    let blocks: [CIDR] = nodes.compactMap { CIDR($0) }.sorted { $0.first < $1.first }
    let families: [[CIDR]] = services.map { range in blocks.filter { $0.isV6 == range.isV6 } }
    let stated: [CIDR]? = settings["podSubnet"].string.flatMap(CIDR.networks).flatMap {
      $0.map(\.isV6) == services.map(\.isV6) ? $0 : nil
    }
    var network: ClusterNetwork = ClusterNetwork(
      pods: stated ?? zip(services, families).map { Self.range(around: $1, isV6: $0.isV6) }, services: services)
    network.agent["cluster-domain"] = settings["dnsDomain"].string.flatMap { $0 == "cluster.local" ? nil : $0 }
    self.network = network
    nodeRanges = stated == nil ? families.flatMap { $0.prefix(1) + $0.suffix(1) } : nil
  }

  /// The range of the usual size, or a wider one, that has all of these sorted blocks.
  private static func range(around blocks: [CIDR], isV6: Bool) -> CIDR {
    guard let first = blocks.first, let last = blocks.last else {
      return isV6 ? CIDR(IPAddress(0xFD00_0244 << 96, isV6: true), prefixLength: 56) : ClusterNetwork.standard.pods[0]
    }
    return (0...(isV6 ? 56 : 16)).reversed().map { CIDR(first.first, prefixLength: $0).masked }.first {
      $0.contains(last)
    } ?? first
  }

  public var summary: String {
    "Its Services have \(network.services.flagValue), and its pods \(network.pods.flagValue)"
      + (nodeRanges == nil
        ? "." : ". The latter is a guess from its nodes: give the first 'martlet up' --cluster-cidr if it is wrong.")
  }
}
