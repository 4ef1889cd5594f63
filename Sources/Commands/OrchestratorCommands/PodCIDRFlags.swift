import ArgumentParser
import Controllers
import Primitives

/// kube-controller-manager's flags for the allocation of pod CIDRs.
struct PodCIDRFlags: ParsableArguments {
  @Option(
    help: "Allocate a pod CIDR from --cluster-cidr to each node that has none.")
  var allocateNodeCidrs = false

  @Option(help: "Addresses of all pods, such as 10.244.0.0/16.")
  var clusterCidr: String?

  @Option(help: "Prefix length of each node's pod CIDR (default: 24, for IPv6 64).")
  var nodeCidrMaskSize: Int?

  @Option(help: "Service CIDR, excluded from pod CIDR allocation.")
  var serviceClusterIpRange: String?

  /// - Returns: nil where nodes bring their own.
  func allocator() throws -> PodCIDRAllocator? {
    guard allocateNodeCidrs else { return nil }
    guard let text = clusterCidr, let cluster = CIDR(pool: text) else {
      throw UsageFailure(
        "--allocate-node-cidrs needs --cluster-cidr, a network such as 10.244.0.0/16")
    }
    var services: CIDR?
    if let serviceClusterIpRange {
      services = CIDR(pool: serviceClusterIpRange)
      if services == nil {
        throw UsageFailure(
          "--service-cluster-ip-range '\(serviceClusterIpRange)' is not a range such as 10.96.0.0/12")
      }
    }
    let length = nodeCidrMaskSize ?? (cluster.isV6 ? 64 : 24)
    guard let allocator = PodCIDRAllocator(cluster: cluster, prefixLength: length, services: services) else {
      throw UsageFailure("--node-cidr-mask-size \(length): no subnet of this size can be allocated from \(text)")
    }
    return allocator
  }
}
