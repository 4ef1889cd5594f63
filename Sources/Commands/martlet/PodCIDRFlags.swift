import ArgumentParser
import Controllers
import KubeAPI

/// kube-controller-manager's flags for the allocation of pod CIDRs.
struct PodCIDRFlags: ParsableArguments {
  @Option(
    help: "Whether each node without addresses for its pods is given a block of --cluster-cidr.")
  var allocateNodeCidrs = false

  @Option(help: "Addresses of all pods, such as 10.244.0.0/16.")
  var clusterCidr: String?

  @Option(help: "Length of the nodes' blocks' prefixes (default: 24, for IPv6 64).")
  var nodeCidrMaskSize: Int?

  @Option(help: "Addresses of services, which no node gets.")
  var serviceClusterIpRange: String?

  /// - Returns: nil where nodes bring their own.
  func allocator() throws -> PodCIDRAllocator? {
    guard allocateNodeCidrs else { return nil }
    guard let text = clusterCidr, let cluster = AddressRange(text) else {
      throw UsageFailure(
        "--allocate-node-cidrs needs --cluster-cidr, a network such as 10.244.0.0/16")
    }
    var services: AddressRange?
    if let serviceClusterIpRange {
      services = AddressRange(serviceClusterIpRange)
      if services == nil {
        throw UsageFailure(
          "--service-cluster-ip-range '\(serviceClusterIpRange)' is no range such as 10.96.0.0/12")
      }
    }
    let length = nodeCidrMaskSize ?? (cluster.isV6 ? 64 : 24)
    guard let allocator = PodCIDRAllocator(cluster: cluster, prefixLength: length, services: services) else {
      throw UsageFailure("--node-cidr-mask-size \(length): there are no such blocks in \(text)")
    }
    return allocator
  }
}
