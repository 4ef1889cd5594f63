import Primitives

/// The network settings that all machines of a cluster share.
///
/// `machine.json`, a snapshot's manifest and the cluster's ConfigMap hold them in one form: ``values``.
public struct ClusterNetwork: Equatable, Sendable, Codable {
  /// One range for each IP family, the primary family first.
  public var pods: [CIDR]
  /// Of the same families as `pods`, in the same order.
  public var services: [CIDR]
  /// Values of ``agentFlags``, where the user gave one.
  public var agent: [String: String] = [:]

  /// `--virtual-ip`: an address or `noVirtualIP`. Nil if it was never given.
  public var virtualIPSetting: String?

  public static let noVirtualIP: String = "none"
  /// The flags of the node agent that a joining machine takes from the cluster, and their defaults.
  public static let agentFlags: [String: String] = [
    "pod-network": "auto", "vxlan-port": "8472", "cluster-domain": "cluster.local", "seccomp-default": "false",
  ]
  /// The preferred ranges of a new cluster. A cluster that has recorded no network uses them too.
  public static let standard: ClusterNetwork = ClusterNetwork(
    pods: CIDR.list("10.244.0.0/16"), services: CIDR.list("10.96.0.0/12"))

  public init(pods: [CIDR], services: [CIDR]) { (self.pods, self.services) = (pods, services) }

  /// Nil where a range is missing or malformed.
  public init?(values: [String: String]) {
    guard let pods = values["cluster-cidr"].flatMap(CIDR.networks),
      let services = values["service-cidr"].flatMap(CIDR.networks), pods.map(\.isV6) == services.map(\.isV6)
    else { return nil }
    self.init(pods: pods, services: services)
    agent = values.filter { Self.agentFlags[$0.key] != nil }
    virtualIPSetting = values["virtual-ip"]
  }

  /// The settings, keyed by the names of the flags of `martlet up`.
  public var values: [String: String] {
    var values: [String: String] = agent.merging(["cluster-cidr": pods.flagValue, "service-cidr": services.flagValue]) {
      $1
    }
    values["virtual-ip"] = virtualIPSetting
    return values
  }

  public var virtualIP: IPAddress? { virtualIPSetting.flatMap { IPAddress($0) } }
  /// Nil unless it was given.
  public var domain: String? { agent["cluster-domain"] }

  /// This machine's network with the settings that follow the cluster's. The other flags of the agent change node by node.
  public func following(_ cluster: ClusterNetwork) -> ClusterNetwork {
    guard ranges == cluster.ranges else { return cluster }
    var network: ClusterNetwork = self
    (network.virtualIPSetting, network.agent["cluster-domain"]) = (cluster.virtualIPSetting, cluster.domain)
    return network
  }

  /// Whether the primary family is IPv6: that of the machines' addresses, the API and the store.
  public var isV6: Bool { pods[0].isV6 }
  public var hasV6: Bool { pods.contains(where: \.isV6) }
  public var ranges: [CIDR] { pods + services }
  public var usesCNI: Bool { agent["pod-network"] == "cni" }
  /// Nil where the nodes use routes alone, or plug-ins.
  public var vxlanPort: Int? {
    let flags = Self.agentFlags.merging(agent) { $1 }
    return flags["pod-network"] == "routes" || usesCNI ? nil : flags["vxlan-port"].flatMap { Int($0) }
  }

  public init(from decoder: any Decoder) throws {
    guard let network = Self(values: try [String: String](from: decoder)) else {
      throw DecodingError.dataCorrupted(.init(codingPath: decoder.codingPath, debugDescription: "invalid ranges"))
    }
    self = network
  }

  public func encode(to encoder: any Encoder) throws { try values.encode(to: encoder) }
}

extension CIDR {
  /// Parses constant CIDRs; malformed ones are dropped.
  static func list(_ texts: String...) -> [CIDR] { texts.compactMap { CIDR($0) } }
}

extension Array where Element: CustomStringConvertible {
  /// Separated by commas.
  public var flagValue: String { map(\.description).joined(separator: ",") }
}
