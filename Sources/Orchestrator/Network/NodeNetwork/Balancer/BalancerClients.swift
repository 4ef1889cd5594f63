import KubeAPI
import Primitives

/// Which clients the built-in load balancer admits to a Service, at its ports and at its node ports. Pure.
///
/// A manifest that was written for a cloud may ask for a private network or for the cloud's firewall. The built-in load
/// balancer has neither, and the nodes' addresses may be public. Such a Service stays pending and admits nobody, unless
/// its source ranges say the same in a form that the proxies can enforce.
public struct BalancerClients: Equatable, Sendable {
  /// Keeps a Service pending, with the open node ports that it would have in a cluster without a load balancer.
  public static let keepPendingAnnotation: String = "martlet.io/keep-pending"
  public static let rangesAnnotation: String = "service.beta.kubernetes.io/load-balancer-source-ranges"

  /// The annotations that ask a cloud for a private address, each with the value that does. Nil stands for any value
  /// but `false`. Source: Kubernetes, "Service", Internal load balancer, and the clouds' manuals.
  private static let internalAnnotations: [String: String?] = [
    "service.beta.kubernetes.io/aws-load-balancer-internal": nil,
    "service.beta.kubernetes.io/aws-load-balancer-scheme": "internal",
    "service.beta.kubernetes.io/azure-load-balancer-internal": nil,
    "networking.gke.io/load-balancer-type": "internal",
    "cloud.google.com/load-balancer-type": "internal",
    "service.kubernetes.io/ibm-load-balancer-cloud-provider-ip-type": "private",
    "service.beta.kubernetes.io/openstack-internal-load-balancer": nil,
    "service.beta.kubernetes.io/cce-load-balancer-internal-vpc": nil,
    "service.kubernetes.io/qcloud-loadbalancer-internal-subnetid": nil,
    "service.beta.kubernetes.io/alibaba-cloud-loadbalancer-address-type": "intranet",
    "service.beta.kubernetes.io/alicloud-loadbalancer-address-type": "intranet",
    "service.beta.kubernetes.io/oci-load-balancer-internal": nil,
    "oci-network-load-balancer.oraclecloud.com/internal": nil,
    "service.beta.kubernetes.io/do-loadbalancer-network": "internal",
    "service.beta.kubernetes.io/scw-loadbalancer-private": nil,
    "load-balancer.hetzner.cloud/disable-public-network": nil,
    "yandex.cloud/load-balancer-type": "internal",
  ]
  /// The annotations that put a cloud's firewall in front of the load balancer, in the same form.
  private static let firewallAnnotations: [String: String?] = [
    "service.beta.kubernetes.io/aws-load-balancer-security-groups": nil,
    "service.beta.kubernetes.io/aws-load-balancer-security-group-prefix-lists": nil,
    "service.beta.kubernetes.io/azure-allowed-ip-ranges": nil,
    "service.beta.kubernetes.io/azure-allowed-service-tags": nil,
    "service.beta.kubernetes.io/alibaba-cloud-loadbalancer-acl-status": "on",
    "service.beta.kubernetes.io/do-loadbalancer-allow-rules": nil,
    "service.beta.kubernetes.io/do-loadbalancer-deny-rules": nil,
    "service.beta.kubernetes.io/linode-loadbalancer-firewall-acl": nil,
    "service.beta.kubernetes.io/linode-loadbalancer-firewall-id": nil,
  ]
  /// The networks that the Internet doesn't route. Source: RFC 1918, RFC 4193 and RFC 6598.
  private static let privateNetworks: [CIDR] = [
    "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "127.0.0.0/8", "fc00::/7",
  ].compactMap { CIDR($0) }

  /// The networks of the admitted clients; nil if all clients are admitted.
  public private(set) var networks: [CIDR]?
  /// Why the Service's restriction can't be enforced, and the remedy. With an obstacle, `networks` is empty.
  public private(set) var obstacle: String?

  /// Nil for a Service that isn't the built-in load balancer's. Another load balancer connects to the node ports from
  /// its own addresses, so those must stay open. A new Service counts as the built-in one's, so that its node ports are
  /// closed from the start.
  public init?(_ service: Value) {
    let annotations: Value = service["metadata"]["annotations"]
    let isAnothers: Bool =
      !service["spec"]["loadBalancerClass"].isEmpty || ServiceGrant.hasForeignAddresses(service)
      || annotations.has(Self.keepPendingAnnotation)
    guard service["spec"]["type"] == "LoadBalancer", !isAnothers || ServiceGrant(of: service)?.words.isEmpty == false
    else { return nil }
    // As in Kubernetes' cloud controllers, the field overrides the annotation.
    var ranges: [String] = service["spec"]["loadBalancerSourceRanges"].strings
    if ranges.isEmpty, let text = annotations[Self.rangesAnnotation].string, !text.allSatisfy(\.isWhitespace) {
      ranges = text.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    }
    if !ranges.isEmpty { networks = Self.networks(ranges) }
    obstacle = Self.obstacle(annotations, networks)
    if obstacle != nil { networks = [] }
  }

  /// A range that can't be read admits nobody.
  public static func networks(_ ranges: [String]) -> [CIDR] {
    ranges.compactMap { CIDR($0.filter { !$0.isWhitespace })?.masked }
  }

  private static func obstacle(_ annotations: Value, _ networks: [CIDR]?) -> String? {
    if networks?.isEmpty == true { return "none of the source ranges is a network such as 192.0.2.0/24" }
    let isPrivate: Bool = networks?.allSatisfy { range in privateNetworks.contains { $0.contains(range) } } == true
    if !isPrivate, let key = first(of: internalAnnotations, in: annotations) {
      return "the annotation \(key) asks for an internal load balancer, but the nodes' addresses may be public: "
        + "list only private networks in loadBalancerSourceRanges, or remove the annotation"
    }
    let isBounded: Bool = networks?.allSatisfy { $0.prefixLength > 0 } == true
    guard !isBounded, let key = first(of: firewallAnnotations, in: annotations) else { return nil }
    return "the annotation \(key) asks for a cloud's firewall: "
      + "list the clients' networks in loadBalancerSourceRanges, or remove the annotation"
  }

  private static func first(of table: [String: String?], in annotations: Value) -> String? {
    annotations.members.first { member in
      guard let wanted: String? = table[member.key] else { return false }
      let value: String = (member.value.string ?? "").lowercased().filter { !$0.isWhitespace }
      return wanted.map { $0 == value } ?? (!value.isEmpty && Bool(value) != false)
    }?.key
  }
}
