import Primitives

/// The built-in Ingress controller as pods and their network policies see it.
///
/// The controller runs in its node's network, and marks the packets of its connections to pods. The node agent gives
/// those connections the last address of the node's pod CIDR, which no pod gets. Nothing else has that source, so a
/// policy can admit the controller without admitting the clients of a node port, whose source is the node's address or
/// its gateway.
public enum BuiltInIngress {
  /// Policies select the controller as a pod of this namespace, with ``labels``.
  public static let namespace: String = "kube-system"
  public static let labels: Value = ["k8s-app": "martlet-ingress"]
  /// The bit of the packet mark. Tailscale, Cilium, kube-proxy and the standard CNI plug-ins use other bits.
  public static let packetMark: UInt32 = 0x10_0000

  /// The controller's source addresses on a node. There are none where CNI plug-ins own the pod CIDR.
  public static func sources(on node: NodeView) -> [IPAddress] {
    guard !node.annotations.has("martlet.io/cluster-dns"), node.hasMartletAgent != false else { return [] }
    return CIDR.allAssigned(to: node.object).filter { $0.size >= 4 }.map(\.last)
  }
}

extension NodeView {
  /// What an agent appends to its `kubeProxyVersion`. Every release overwrites that field, so the suffix also goes when a
  /// node returns to an earlier release.
  public static let releaseSuffix: String = "+martlet.0.5"

  /// Whether the node's agent is of a release before 0.5. What all nodes must do alike waits until there is none.
  public var hasEarlierRelease: Bool {
    hasMartletAgent == true && object["status"]["nodeInfo"]["kubeProxyVersion"].string?.contains("+martlet") != true
  }
}
