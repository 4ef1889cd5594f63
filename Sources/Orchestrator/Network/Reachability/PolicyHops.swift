import IngressRules
import KubeAPI
import Primitives

/// Whether network policies drop a connection, by the rules of `Docs/Reference/Cluster/NetworkPolicies.md`.
struct PolicyHops {
  enum Source {
    case anybody
    /// The built-in Ingress, which calls pods from every node.
    case nodes
    /// The built-in Ingress on each pod's own node, as it will be when that node leaves its earlier release.
    case upgradedIngress
    case pod(PodView)
  }

  struct Target {
    let pod: PodView
    let port: Int64
    let transport: String

    var text: String { "port \(port)/\(transport) of \(pod.name)" }
  }

  /// A node whose Ingress controller a pod doesn't admit.
  private struct Refusal {
    let name: String
    /// Whether the pod admits it on paths where its source is the node's gateway.
    let byGateway: Bool
  }

  /// The policies that select a pod in one direction, none of which opens the port to everybody.
  private struct Isolation {
    let policies: [AnyObjectView]
    /// The peers of all rules that allow the port.
    let peers: [Value]

    func hop(_ state: Hop.State, _ verb: String, _ object: String, advice: String = "") -> Hop {
      let names = listed(policies.map(\.name))
      let subject = policies.count == 1 ? "NetworkPolicy \(names) \(verb)s" : "NetworkPolicies \(names) \(verb)"
      let allowed = peers.isEmpty ? "No rule allows that port." : "Allowed: \(listed(peers.map(describe)))."
      return Hop(state, "\(subject) \(object). \(allowed)\(advice)").about("NetworkPolicy", policies)
    }

    private func describe(_ peer: Value) -> String {
      if let block = peer["ipBlock"]["cidr"].string {
        let holes = peer["ipBlock"]["except"].strings
        return holes.isEmpty ? block : "\(block) (except \(listed(holes)))"
      }
      func some(_ noun: String, _ selector: Value) -> String {
        guard let parsed = try? LabelSelector(object: selector), !parsed.requirements.isEmpty else {
          return "all \(noun)"
        }
        return "\(noun) with \(parsed)"
      }
      let spaces = peer["namespaceSelector"]
      return
        "\(some("pods", peer["podSelector"])) in \(spaces.isNull ? policies[0].namespace : some("namespaces", spaces))"
    }
  }

  static let incomingName: String = "Network policy"
  private static let namespaceName: String = "kubernetes.io/metadata.name"
  /// The pod that stands in for cluster DNS when policies are evaluated.
  private static let nameServer: PodView = PodView([
    "metadata": ["namespace": "kube-system", "labels": ["k8s-app": "kube-dns"]],
    "spec": ["containers": [["ports": [["name": "dns", "containerPort": 53, "protocol": "UDP"]]]]],
  ])
  private static let ingressController: PodView = PodView([
    "metadata": ["namespace": Value(BuiltInIngress.namespace), "labels": BuiltInIngress.labels]
  ])

  private static let lookup: Target = Target(pod: nameServer, port: 53, transport: "UDP")

  let source: Source
  let readings: Readings
  /// The Service's primary family.
  var isV6: Bool = false

  /// The hop that checks whether a client pod may reach cluster DNS to resolve the Service's name.
  var nameLookup: [Hop] {
    guard case .pod(let client) = source else { return [] }
    let hop = Hop("DNS") {
      if let fault: Hop = try? lookupUnderPlugin(by: client) { return fault }
      let target = Self.lookup
      guard let isolation = try isolation(of: client, isEgress: true, target), try !admits(isolation, target.pod) else {
        return Hop(.ok, "No policy blocks pod \(client.name) from reaching cluster DNS.")
      }
      // Without plug-ins the name server listens at the node's gateway address.
      if isolation.peers.contains(where: { $0.has("ipBlock") }), let node = try readings.get(.nodes, client.nodeName),
        case let servers = Self.pluginNameServer(of: node).map({ [$0] }) ?? Self.gateways(of: node),
        servers.contains(where: { Self.admits(isolation.peers, $0) })
      {
        return Hop(.ok, "An ipBlock lets \(client.name) reach cluster DNS.")
      }
      return isolation.hop(.broken, "drop", "the DNS queries of \(client.name) (53/UDP), so names don't resolve")
    }
    return [hop]
  }

  /// The fault of a pod whose policies allow DNS by a selector, which only Martlet's own enforcement applies to the
  /// built-in name server: that is no pod. Nil if there is no such fault.
  func lookupUnderPlugin(by client: PodView) throws -> Hop? {
    guard ["ClusterFirst", "ClusterFirstWithHostNet"].contains(client.object["spec"]["dnsPolicy"].string),
      let isolation = try isolation(of: client, isEgress: true, Self.lookup), try admits(isolation, Self.nameServer),
      let node: Value = try readings.get(.nodes, client.nodeName), Self.leavesPoliciesToPlugin(node),
      let server: IPAddress = Self.pluginNameServer(of: node), !Self.admits(isolation.peers, server),
      try readings.get(.services, "kube-dns", in: "kube-system")?["spec"]["selector"].isEmpty != false
    else { return nil }
    return isolation.hop(
      .broken, "drop",
      "the DNS queries of \(client.key): the network plug-in enforces policies, and the built-in DNS "
        + "is no pod that a selector could match",
      advice:
        " Allow port 53 of \(server)/\(server.bitWidth) with an ipBlock (Cilium: the entity host), or run CoreDNS.")
  }

  /// Calico and Cilium enforce policies also on a machine without `--no-network-policy`.
  private static func leavesPoliciesToPlugin(_ node: Value) -> Bool {
    AnyObjectView(node).annotations[NodeView.policyEnforcerKey] == "plugin"
      || AnyObjectView(node).conditions.contains { ["CalicoIsUp", "CiliumIsUp"].contains($0["reason"].string) }
  }

  func hops(to targets: [Target]) -> [Hop] {
    guard !targets.isEmpty else { return [] }
    let incoming = Hop(Self.incomingName) {
      var verdicts: [String: [Refusal]] = [:]
      return try worst(targets.compactMap { try ingress($0, &verdicts) }, of: targets.count)
        ?? Hop(.ok, "No policy drops these connections at the pods.")
    }
    guard case .pod(let client) = source else { return [incoming] }
    let outgoing = Hop("Egress policy") {
      let faults = try targets.compactMap { target -> Hop? in
        guard target.pod.key != client.key, let isolation = try isolation(of: client, isEgress: true, target),
          try !admits(isolation, target.pod)
        else { return nil }
        return isolation.hop(.broken, "drop", "what \(client.name) sends to \(target.text)")
      }
      return worst(faults, of: targets.count)
        ?? Hop(.ok, "No egress policy blocks pod \(client.name) from connecting to the pods.")
    }
    return [outgoing, incoming]
  }

  /// Connections are spread over all pods, so one pod that drops them breaks the hop.
  private func worst(_ faults: [Hop], of total: Int) -> Hop? {
    guard var hop = faults.first(where: { $0.state == .broken }) ?? faults.first else { return nil }
    let alike = faults.count { $0.state == hop.state }
    if total > 1 { hop.text += " This affects \(alike) of \(total) pods." }
    return hop
  }

  /// Nil if the target admits the source.
  ///
  /// - Parameter refused: a cache of the nodes that each list of peers doesn't admit. Replicas share an entry.
  private func ingress(_ target: Target, _ refused: inout [String: [Refusal]]) throws -> Hop? {
    guard let isolation = try isolation(of: target.pod, isEgress: false, target) else { return nil }
    switch source {
    case .anybody:
      return isolation.peers.isEmpty
        ? isolation.hop(.broken, "drop", "connections to \(target.text)")
        : isolation.hop(.warning, "restrict", "who may call \(target.text)")
    case .pod(let client):
      let isOwnNode = Self.usesHostNetwork(client) && client.nodeName == target.pod.nodeName
      if try client.key == target.pod.key || isOwnNode || admits(isolation, client) { return nil }
      return isolation.hop(.broken, "drop", "connections from \(client.key) to \(target.text)")
    case .nodes, .upgradedIngress: return try controller(reaching: target, isolation, &refused)
    }
  }

  // MARK: The Ingress controller

  /// Nil if the target admits the controllers of all nodes.
  private func controller(
    reaching target: Target, _ isolation: Isolation, _ refused: inout [String: [Refusal]]
  ) throws -> Hop? {
    let (sample, isWhole) = try readings.sample(.nodes)
    let nodes: [NodeView] = sample.map(NodeView.init)
    let home: NodeView? =
      try nodes.first { $0.name == target.pod.nodeName } ?? readings.get(.nodes, target.pod.nodeName).map(NodeView.init)
    if home?.annotations[NodeView.policyEnforcerKey] == "none" { return nil }
    let isSelected: Bool = try admits(isolation, Self.ingressController)
    let isUpgraded: Bool = !nodes.contains(where: \.hasEarlierRelease)
    var refusals: [Refusal] = []
    // Calico and Cilium, like earlier releases, let a node reach its own pods.
    if let home, !Self.leavesPoliciesToPlugin(home.object), isAfterUpgrade == home.hasEarlierRelease,
      let own: Refusal = refusal(of: home, by: isolation.peers, isSelected: isSelected, hasOwnSource: true),
      !own.byGateway
    {
      refusals.append(own)
    }
    if !isAfterUpgrade {
      let key: String = Value.array(isolation.peers).jsonString
      let all: [Refusal] =
        refused[key]
        ?? nodes.compactMap { refusal(of: $0, by: isolation.peers, isSelected: isSelected, hasOwnSource: isUpgraded) }
      refused[key] = all
      refusals += all.filter { $0.name != target.pod.nodeName }
    }
    if refusals.isEmpty, !isWhole, !isAfterUpgrade {
      throw Unread(cause: "the first \(nodes.count) nodes are allowed, but there are more")
    }
    if refusals.isEmpty { return doubt(about: sample, isolation, target) }
    let byGateway: Bool = refusals.allSatisfy(\.byGateway)
    let advice: String =
      if home.map(BuiltInIngress.sources)?.isEmpty != false {
        "With CNI plug-ins the Ingress connects from the nodes' addresses: allow them with an ipBlock."
      } else if isSelected {
        "A selector admits the Ingress of other nodes only once all nodes are upgraded."
      } else {
        "Allow the Ingress as a pod of \(BuiltInIngress.namespace) with the label "
          + "\(LabelSelector(labels: BuiltInIngress.labels))."
      }
    let requests: String = "requests from node \(listed(refusals.map(\.name))) to \(target.text)"
    return isolation.hop(
      byGateway ? .warning : .broken, "drop", requests + (byGateway ? ", unless they go by VXLAN" : ""),
      advice: " " + advice)
  }

  private var isAfterUpgrade: Bool { if case .upgradedIngress = source { true } else { false } }

  /// Nil if the peers admit a node's controller, or the node has none.
  ///
  /// - Parameters:
  ///   - isSelected: whether a selector of the peers matches the controller.
  ///   - hasOwnSource: whether policies can distinguish the controller from its node, on the built-in network.
  private func refusal(of node: NodeView, by peers: [Value], isSelected: Bool, hasOwnSource: Bool) -> Refusal? {
    if case let ports = IngressPorts(node: node.object), ports.http == 0, ports.https == 0 { return nil }
    let internals: [Value] = node.object["status"]["addresses"].elements.filter { $0["type"] == "InternalIP" }
    let own: IPAddress? = address(among: internals.map { $0["address"] })
    if Self.admits(peers, own) { return nil }
    // A block that excepts the node's address excepts all of its sources.
    let others: [Value] = peers.filter { peer in
      own.flatMap { CIDR(peer["ipBlock"]["cidr"].string ?? "")?.contains($0) } != true
    }
    let gateway: IPAddress? = (node.flannelAddresses + Self.gateways(of: node.object)).first { $0.isV6 == isV6 }
    let byGateway: Bool = Self.admits(others, gateway)
    guard hasOwnSource, let source = BuiltInIngress.sources(on: node).first(where: { $0.isV6 == isV6 }) else {
      return Refusal(name: node.name, byGateway: byGateway)
    }
    return isSelected || byGateway || Self.admits(others, source) ? nil : Refusal(name: node.name, byGateway: false)
  }

  /// An add-on other than flannel may send from any address of the node's pod CIDR.
  private func doubt(about nodes: [Value], _ isolation: Isolation, _ target: Target) -> Hop? {
    let unsure = nodes.lazy.map(NodeView.init).first { node in
      guard node.name != target.pod.nodeName, Self.pluginNameServer(of: node.object) != nil,
        node.flannelAddresses.isEmpty
      else { return false }
      let range = CIDR.allAssigned(to: node.object).first { $0.isV6 == isV6 }
      return !Self.admits(isolation.peers, range?.first) || !Self.admits(isolation.peers, range?.last)
    }
    return unsure.map {
      isolation.hop(
        .warning, "drop", "requests from node \($0.name) to \(target.text), if the network add-on uses a tunnel",
        advice: " In that case allow the address of each node's tunnel link with an ipBlock.")
    }
  }

  /// Nil unless CNI plug-ins connect the node's pods.
  static func pluginNameServer(of node: Value) -> IPAddress? {
    node["metadata"]["annotations"]["martlet.io/cluster-dns"].string.flatMap { IPAddress($0) }
  }

  private static func gateways(of node: Value) -> [IPAddress] {
    CIDR.allAssigned(to: node).filter { $0.size > 1 }.map { $0[1] }
  }

  // MARK: Rules

  /// Nil if the pod may talk to anybody on the target's port.
  private func isolation(of pod: PodView, isEgress: Bool, _ target: Target) throws -> Isolation? {
    if Self.usesHostNetwork(pod) { return nil }
    let policies = try readings.all(.networkpolicies, in: pod.namespace).filter {
      $0["spec"]["policyTypes"].strings.contains(isEgress ? "Egress" : "Ingress")
        && Self.selects($0["spec"]["podSelector"], pod.labels)
    }
    let rules = policies.flatMap { $0["spec"][isEgress ? "egress" : "ingress"].elements }.filter { rule in
      rule["ports"].isEmpty || rule["ports"].elements.contains { Self.opens($0, target) }
    }
    let peers = rules.map { $0[isEgress ? "to" : "from"].elements }
    if policies.isEmpty || peers.contains(where: \.isEmpty) { return nil }
    return Isolation(policies: policies.map(AnyObjectView.init), peers: peers.flatMap { $0 })
  }

  private static func opens(_ port: Value, _ target: Target) -> Bool {
    guard port.transport == target.transport else { return false }
    guard let first = target.pod.number(of: port["port"], target.transport) else { return port["port"].isNull }
    return first <= target.port && target.port <= port["endPort"].integer ?? first
  }

  private func admits(_ isolation: Isolation, _ pod: PodView) throws -> Bool {
    let addresses = pod.object["status"]["podIPs"].elements.map { $0["ip"] } + [pod.object["status"]["podIP"]]
    if Self.admits(isolation.peers, address(among: addresses)) { return true }
    if Self.usesHostNetwork(pod) { return false }
    return try isolation.peers.contains { peer in
      guard !peer.has("ipBlock"), Self.selects(peer["podSelector"], pod.labels) else { return false }
      let spaces = peer["namespaceSelector"]
      if spaces.isNull { return pod.namespace == isolation.policies[0].namespace }
      // The usual selector needs only the namespace's name, and so no permission to read the namespace.
      if try LabelSelector(object: spaces).requirements.allSatisfy({ $0.key == Self.namespaceName }) {
        return Self.selects(spaces, [Self.namespaceName: Value(pod.namespace)])
      }
      return Self.selects(spaces, try readings.get(.namespaces, pod.namespace)?["metadata"]["labels"] ?? .null)
    }
  }

  private static func admits(_ peers: [Value], _ address: IPAddress?) -> Bool {
    guard let address else { return false }
    func covers(_ block: Value) -> Bool { CIDR(block.string ?? "")?.contains(address) == true }
    return peers.contains { covers($0["ipBlock"]["cidr"]) && !$0["ipBlock"]["except"].elements.contains(where: covers) }
  }

  private func address(among texts: [Value]) -> IPAddress? {
    texts.compactMap { IPAddress($0.string ?? "") }.first { $0.isV6 == isV6 }
  }

  private static func selects(_ selector: Value, _ labels: Value) -> Bool {
    selector.isEmpty || (try? LabelSelector(object: selector))?.matches(labels) == true
  }

  private static func usesHostNetwork(_ pod: PodView) -> Bool { pod.object["spec"]["hostNetwork"] == true }
}
