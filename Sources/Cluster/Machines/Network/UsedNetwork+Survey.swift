import ClusterDNS
import ClusterPlan
import Linux
import NodeNetwork
import Primitives

extension UsedNetwork {
  /// This machine's subnets, the routes of all its tables, their gateways, and its name servers.
  public static func all(resolvConf: String? = nil) -> [UsedNetwork] {
    var used = LocalAddresses.all().map { UsedNetwork(.subnet, $0.subnet, on: $0.interface) }
    for route in (try? KernelRoute.all()) ?? [] {
      let interface = route.interface
      used.append(UsedNetwork(.route, route.destination, on: interface))
      if let gateway = route.gateway { used.append(UsedNetwork(.gateway, CIDR(host: gateway), on: interface)) }
    }
    let servers = Set([nil, resolvConf]).flatMap { ResolverConfiguration(NodeResolver(path: $0).text).servers }
    return used + servers.sorted().compactMap { IPAddress($0) }.map { UsedNetwork(.nameServer, CIDR(host: $0)) }
  }

  /// Whether Martlet makes links of this name: the pods' bridge, its VXLAN links, or a bridge between nodes.
  public static func isClusterLink(_ name: String) -> Bool {
    name.hasPrefix("martlet0") || name.hasSuffix("-vx") || name.hasPrefix("mup") || name == NameServerLink.name
  }
}

extension UpOptions {
  public var usedNetworks: [UsedNetwork] { UsedNetwork.all(resolvConf: value(of: "--resolv-conf", for: "node")) }

  /// The machine's networks, except those that a node of this cluster has created.
  public func networks(foreignTo network: ClusterNetwork) -> [UsedNetwork] {
    let bridge = value(of: "--bridge", for: "node")
    return usedNetworks.foreign(to: network) { UsedNetwork.isClusterLink($0) || bridge.map($0.hasPrefix) == true }
  }
}
