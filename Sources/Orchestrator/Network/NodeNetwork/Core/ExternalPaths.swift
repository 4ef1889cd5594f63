import KubeAPI

/// Decides for which other nodes this node sends VXLAN packets to the external address. Pure.
///
/// VXLAN is plain text, and an external address is usually public, so the packets go there only if
/// `--flannel-external-ip` asks for it: on either node, or on a control-plane node for the whole cluster, as in k3s.
///
/// Releases before 0.5 used the external address between subnets without being asked, and a cluster whose nodes are
/// behind NATs has no other path. So a node of such a cluster keeps that path to each other node, until a probe has
/// passed through VXLAN to that node's own address. Once the node needs no kept path, it never takes one again.
struct ExternalPaths: Sendable {
  /// What this node publishes; nil until the nodes have been listed, unless the flag was given.
  private(set) var use: PathOptions.ExternalUse?
  private var isAskedForAll: Bool = false
  /// The nodes whose own address has answered.
  private var privateNodes: Set<String> = []

  /// - Parameter use: from the flag; nil without it.
  init(_ use: PathOptions.ExternalUse?) { self.use = use }

  /// - Parameter nodes: all nodes of the cluster. The first list decides whether this node keeps its paths.
  mutating func follow(_ nodes: [ClusterNode], own name: String) {
    isAskedForAll = nodes.contains { $0.isControlPlane && $0.options?.external == .asked }
    guard use == nil else { return }
    // A node that joins has published nothing yet, and needs the paths that the others need.
    let own: PathOptions? = nodes.first { $0.name == name }?.options
    let published: [PathOptions] = own.map { [$0] } ?? nodes.compactMap(\.options)
    use = published.contains { $0.external == nil || $0.external == .kept } ? .kept : .never
  }

  func use(towards other: ClusterNode) -> PathOptions.ExternalUse {
    if isAskedForAll || use == .asked || other.options?.external == .asked { return .asked }
    return use == .kept && !privateNodes.contains(other.name) ? .kept : .never
  }

  /// Gives up the kept paths that the probes have shown to be unnecessary.
  mutating func learn(from paths: some Collection<PathHealth>) {
    guard use == .kept else { return }
    privateNodes.formUnion(paths.filter(\.answersPrivately).map(\.peer.node))
  }

  /// - Parameter paths: those to all other nodes, made with ``use(towards:)``.
  mutating func settle(with paths: some Collection<PathHealth>) {
    if use == .kept, !paths.contains(where: \.needsKeptPath) { use = .never }
  }
}

extension PathOptions {
  /// Whether a Node sends pods' traffic to external addresses only because an earlier release did.
  public static func keepsExternalPaths(_ node: Value) -> Bool { ClusterNode(node).options?.external == .kept }
}
