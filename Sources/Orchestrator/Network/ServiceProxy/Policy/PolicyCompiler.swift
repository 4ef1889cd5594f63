import KubeAPI
import Netfilter
import NodeNetwork
import Primitives

/// Resolves network policies for one node and one family. Source: Kubernetes, "Network Policies".
///
/// A pod is isolated in a direction once a policy of that type selects it. It is then allowed the union of those
/// policies' rules. A rule allows its peers on its ports; an empty list of either means all.
///
/// ```
/// podSelector: app=db                              10.244.0.5, ingress:
/// ingress:                                   ──▶     pods {10.244.0.7, 10.244.1.3}, TCP 5432
/// - from: [podSelector: app=web, ipBlock: …]         addresses 192.0.2.0-192.0.2.127, TCP 5432
///   ports: [port: sql]
/// ```
///
/// **The name server** is not a pod in Martlet: it listens at each node's gateway address. Policies are written for
/// clusters where it is a pod, so it counts as a pod `k8s-app=kube-dns` of `kube-system` with the ports `dns` and
/// `dns-tcp`.
///
/// **The Ingress controller** is no pod either, and counts as one in the same way (``BuiltInIngress``). Its connections
/// to this node's pods are judged before they get their source, and so by this node's gateway address.
///
/// **A starting pod** waits for its ``PolicyReceipt``, unless a kubelet starts it. Then it may send before its address is
/// in the API. While an isolated pod of the node has no known address, every unknown address of the node's block is
/// held to that pod's rules; with several such pods, to those of each.
///
/// **Another node's traffic** arrives from that node's own address or from its gateway address, depending on a path
/// that policies don't know. So an ingress `ipBlock` that has the node's address admits its gateway and its Ingress
/// controller too, and one that excepts it excepts them all.
///
/// Left out: `hostNetwork` pods, whose traffic is treated as their node's.
struct PolicyCompiler {
  private typealias Allowance = PolicyRules.Allowance
  private typealias Direction = PolicyRules.Direction

  private static let dnsNamespace = "kube-system"
  private static let dnsLabels: Value = ["k8s-app": "kube-dns"]
  private static let dnsPorts: [PolicyPod.PortName] = [
    .init(name: "dns", transport: .udp), .init(name: "dns-tcp", transport: .tcp),
  ]

  /// What one policy adds to the node's rules.
  struct Fragment: Equatable {
    /// `namespace/name`.
    fileprivate var policy: String
    /// By direction and index in `own`, what each selected pod is allowed.
    fileprivate var allowed: [PolicyRules.Direction: [Int: [PolicyRules.Allowance]]] = [:]
    fileprivate var podSets: [String: Set<IPAddress>] = [:]
    fileprivate var portSets: [String: Set<ServicePort.Target>] = [:]
    /// Which pods belong in each of `podSets`.
    fileprivate var selections: [String: [Selection]] = [:]

    /// Adds or removes a pod that ``PolicyCompiler/setPeer(_:at:isPresent:)`` has accepted. Returns whether a set
    /// changed.
    mutating func setPeer(_ pod: PolicyPod, at address: IPAddress, isPresent: Bool) -> Bool {
      var hasChanged: Bool = portSets.setPorts(of: pod, at: address, isPresent: isPresent)
      for (set, peers) in selections
      where peers.contains(where: { $0.namespaces.contains(pod.namespace) && $0.selector.matches(pod.labels) }) {
        if isPresent { podSets[set]?.insert(address) } else { podSets[set]?.remove(address) }
        hasChanged = true
      }
      return hasChanged
    }
  }

  fileprivate struct Selection: Equatable {
    let namespaces: Set<String>
    let selector: LabelSelector
  }

  /// By namespace and address.
  private var pods: [String: [IPAddress: PolicyPod]] = [:]
  /// How many pods and gateways have each address; never zero.
  private var holders: [IPAddress: Int] = [:]
  let node: String
  /// This node's pods, the oldest first.
  private let own: [PolicyPod]
  /// Indexes of `own`.
  private let ownByNamespace: [String: [Int]]
  /// Each namespace's labels.
  private let namespaces: [String: Value]
  private let nodes: [PolicyNode]
  let family: IPFamily
  let podCIDR: CIDR?
  /// The port sets built so far. They are cached because building one scans every pod, and policies share them.
  private var portSets: [String: Set<ServicePort.Target>] = [:]

  /// - Parameter namespaces: Namespace objects.
  init(
    pods: [PolicyPod], namespaces: [Value], nodes: [PolicyNode] = [], node: String, podCIDR: CIDR?,
    family: IPFamily = .v4
  ) {
    for address in pods.compactMap({ $0.address(family) }) + nodes.flatMap({ $0.gateways + $0.ingressSources }) {
      holders[address, default: 0] += 1
    }
    // A pod that has only the other family is not starting.
    let pods = Self.withoutOutdatedAddresses(pods.filter { $0.addresses.isEmpty || $0.address(family) != nil }, family)
    var labels: [String: Value] = [:]
    for namespace in namespaces { labels[namespace["metadata"]["name"].string ?? ""] = namespace["metadata"]["labels"] }
    // Without a block the node has no pod network, or none yet.
    let own = pods.filter { $0.node == node && (!$0.addresses.isEmpty || podCIDR != nil) }
    for pod in pods {
      if let address = pod.address(family) { self.pods[pod.namespace, default: [:]][address] = pod }
    }
    self.node = node
    self.own = own
    ownByNamespace = Dictionary(grouping: own.indices) { own[$0].namespace }
    self.namespaces = labels
    self.nodes = nodes
    self.family = family
    self.podCIDR = podCIDR
  }

  /// The namespaces that have a pod on this node. Only their policies can select one.
  var ownNamespaces: [String] { Array(ownByNamespace.keys) }

  /// Adds or removes a pod of another node.
  ///
  /// - Returns: false if its address has another holder. Only a new compiler can decide between the two.
  mutating func setPeer(_ pod: PolicyPod, at address: IPAddress, isPresent: Bool) -> Bool {
    guard holders[address] == (isPresent ? nil : 1) else { return false }
    holders[address] = isPresent ? 1 : nil
    pods[pod.namespace, default: [:]][address] = isPresent ? pod : nil
    _ = portSets.setPorts(of: pod, at: address, isPresent: isPresent)
    return true
  }

  /// A Pod object may outlast its sandbox, so several pods may list the same address. Keeps only the youngest pod for
  /// each address, and returns the pods oldest first.
  private static func withoutOutdatedAddresses(_ pods: some Sequence<PolicyPod>, _ family: IPFamily) -> [PolicyPod] {
    var taken: Set<IPAddress> = []
    let youngestFirst = pods.sorted { ($0.createdAt, $0.namespace, $0.name) > ($1.createdAt, $1.namespace, $1.name) }
    return youngestFirst.filter { pod in pod.address(family).map { taken.insert($0).inserted } ?? true }.reversed()
  }

  /// Nil for a policy that isolates no pod of this node.
  ///
  /// - Complexity: for a policy that does, O(pods of the peers' namespaces) for each rule.
  mutating func compile(_ object: Value) -> Fragment? {
    let policy = Policy(object)
    guard let near = ownByNamespace[policy.namespace] else { return nil }
    // An invalid selector selects all pods here, and so isolates them. In a peer, an invalid selector admits no pod.
    let selector = Self.selector(object["spec"]["podSelector"], or: .everything)
    let selected = near.filter { selector.matches(own[$0].labels) }
    if selected.isEmpty { return nil }
    var fragment = Fragment(policy: policy.name)
    for direction in Direction.allCases {
      let (type, list) = direction == .ingress ? ("Ingress", "from") : ("Egress", "to")
      guard object["spec"]["policyTypes"].strings.contains(type) else { continue }
      var allowed: [Int: [Allowance]] = Dictionary(uniqueKeysWithValues: selected.map { ($0, []) })
      for (number, rule) in object["spec"][direction.rawValue].elements.enumerated() {
        let peers = peers(rule[list].elements, direction, policy, set: "\(list)-\(policy.id)-\(number)", &fragment)
        for index in selected {
          let ports = ports(rule["ports"].elements, of: direction == .ingress ? own[index] : nil)
          for case .named(_, let set) in ports { fragment.portSets[set] = portSets[set] }
          allowed[index]?.append(
            contentsOf: peers.flatMap { peer in ports.map { Allowance(peer: peer, ports: $0, policy: policy.name) } })
          if direction == .egress { allowed[index]?.append(contentsOf: nameServer(allowedBy: rule, policy)) }
        }
      }
      fragment.allowed[direction] = allowed
    }
    return fragment.allowed.isEmpty ? nil : fragment
  }

  /// - Parameter fragments: made by this compiler, in a fixed order.
  func join(_ fragments: [Fragment]) -> PolicyRules {
    var rules = PolicyRules()
    rules.podCIDR = podCIDR
    if fragments.isEmpty { return rules }
    var directions: [Int: Set<String>] = [:]
    for fragment in fragments {
      rules.policies.insert(fragment.policy)
      rules.podSets.merge(fragment.podSets) { $1 }
      rules.portSets.merge(fragment.portSets) { $1 }
    }
    for direction in Direction.allCases {
      var allowed: [Int: [Allowance]] = [:]
      for fragment in fragments {
        for (index, allowances) in fragment.allowed[direction] ?? [:] { allowed[index, default: []] += allowances }
      }
      var side = PolicyRules.Side()
      for (index, allowances) in allowed.sorted(by: { $0.key < $1.key }) {
        if let address = own[index].address(family) {
          side.isolated[address] = allowances
          directions[index, default: []].insert(direction.rawValue)
        } else if !side.starting.contains(allowances) {
          side.starting.append(allowances)
        }
      }
      if !side.starting.isEmpty { rules.known = Set(own.compactMap { $0.address(family) }) }
      rules.sides[direction] = side
    }
    for (index, directions) in directions {
      guard let address = own[index].address(family) else { continue }
      let pod: String = "\(own[index].namespace)/\(own[index].name)"
      rules.receipts.insert(PolicyReceipt(address: address, pod: pod, directions: directions))
    }
    return rules
  }

  private struct Policy {
    let namespace: String
    /// `namespace/name`.
    let name: String
    /// Part of the names of its sets. The uid, since a name may be longer than the kernel allows.
    let id: String

    init(_ object: Value) {
      let metadata = object["metadata"]
      namespace = metadata["namespace"].string ?? ""
      name = "\(namespace)/\(metadata["name"].string ?? "")"
      id = metadata["uid"].string ?? ""
    }
  }

  private static func selector(_ object: Value, or unreadable: LabelSelector) -> LabelSelector {
    object.isNull ? .everything : (try? LabelSelector(object: object)) ?? unreadable
  }

  // MARK: Peers

  /// Resolves a rule's peers. The result is empty if the list names only addresses of the other IP family.
  private func peers(
    _ list: [Value], _ direction: Direction, _ policy: Policy, set: String, _ fragment: inout Fragment
  ) -> [PolicyRules.Peer] {
    if list.isEmpty { return [.anybody] }
    var addresses: Set<IPAddress> = []
    let selecting = list.filter { $0["ipBlock"].isNull }
    for peer in selecting {
      let selector = Self.selector(peer["podSelector"], or: .nothing)
      let selection: Selection = Selection(namespaces: Set(namespaces(of: peer, policy)), selector: selector)
      fragment.selections[set, default: []].append(selection)
      for namespace in selection.namespaces {
        for (address, pod) in pods[namespace] ?? [:] where selector.matches(pod.labels) { addresses.insert(address) }
      }
      if direction == .ingress, selection.namespaces.contains(BuiltInIngress.namespace),
        selector.matches(BuiltInIngress.labels)
      {
        addresses.formUnion(nodes.flatMap(ingressAddresses))
      }
    }
    let blocks = list.map { resolve($0["ipBlock"], nodes: direction == .ingress ? nodes : []) }
    addresses.formUnion(blocks.flatMap(\.aliases))
    var peers: [PolicyRules.Peer] = []
    if !selecting.isEmpty || !addresses.isEmpty {
      fragment.podSets[set] = addresses
      peers.append(.pods(set))
    }
    let ranges = ClosedRange.merging(blocks.flatMap(\.ranges))
    return peers + (ranges.isEmpty ? [] : [.addresses(ranges)])
  }

  private func namespaces(of peer: Value, _ policy: Policy) -> [String] {
    if peer["namespaceSelector"].isNull { return [policy.namespace] }
    let selector = Self.selector(peer["namespaceSelector"], or: .nothing)
    return namespaces.compactMap { selector.matches($0.value) ? $0.key : nil }
  }

  /// The sources by which this node's rules see a node's Ingress controller.
  private func ingressAddresses(of node: PolicyNode) -> [IPAddress] {
    let sources: [IPAddress] = node.ingressSources.filter { IPFamily($0) == family }
    guard let podCIDR, sources.contains(podCIDR.last) else { return sources }
    return sources + [podCIDR.gateway]
  }

  /// An `ipBlock`'s address ranges, and the nodes' aliases that it also admits because it contains another address of
  /// their node.
  private func resolve(
    _ block: Value, nodes: [PolicyNode]
  ) -> (ranges: [ClosedRange<IPAddress>], aliases: [IPAddress]) {
    guard let whole = CIDR(block["cidr"].string ?? "")?.range, IPFamily(whole.lowerBound) == family else {
      return ([], [])
    }
    let exceptions = block["except"].strings.compactMap { CIDR($0)?.range }
    func admits(_ address: IPAddress) -> Bool {
      whole.contains(address) && !exceptions.contains { $0.contains(address) }
    }
    var holes: [ClosedRange<IPAddress>] = exceptions
    var aliases: [IPAddress] = []
    for node in nodes {
      let gateways: [IPAddress] = node.gateways.filter { IPFamily($0) == family }
      let ingress: [IPAddress] = ingressAddresses(of: node)
      if let address = node.addresses.first(where: { whole.contains($0) }) {
        if admits(address) { aliases += gateways + ingress } else { holes += (gateways + ingress).map { $0...$0 } }
      } else if (gateways + ingress).contains(where: admits) {
        aliases += ingress
      }
    }
    return (whole.subtracting(holes), aliases.filter { !admits($0) })
  }

  // MARK: Ports

  /// Resolves a rule's ports. The result is empty if the list has only named ports that the receiver lacks.
  ///
  /// - Parameter receiver: the pod that resolves port names; nil to resolve them by each connection's destination pod.
  private mutating func ports(_ list: [Value], of receiver: PolicyPod?) -> [PolicyRules.Ports] {
    if list.isEmpty { return [.all] }
    var numbers: [ServicePort.Transport: [ClosedRange<UInt32>]] = [:]
    var named: [PolicyRules.Ports] = []
    for port in list {
      guard let transport = ServicePort.Transport(of: port) else { continue }
      guard let name = port["port"].string.map({ PolicyPod.PortName(name: $0, transport: transport) }) else {
        if let range = Self.numbers(port) { numbers[transport, default: []].append(range) }
        continue
      }
      if let receiver {
        for number in receiver.ports[name] ?? [] {
          numbers[transport, default: []].append(UInt32(number)...UInt32(number))
        }
      } else {
        named.append(.named(transport, portSet(name)))
      }
    }
    return numbers.sorted { $0.key.rawValue < $1.key.rawValue }
      .map { .numbers($0.key, ClosedRange.merging($0.value)) } + named
  }

  /// Nil for a name.
  private static func numbers(_ port: Value) -> ClosedRange<UInt32>? {
    if port["port"].isNull { return 0...65_535 }
    guard let first = port["port"].int, case let last = port["endPort"].int ?? first,
      0 <= first, first <= last, last <= 65_535
    else { return nil }
    return UInt32(first)...UInt32(last)
  }

  private mutating func portSet(_ name: PolicyPod.PortName) -> String {
    let set = name.setName
    if portSets[set] != nil { return set }
    var targets: Set<ServicePort.Target> = []
    for (address, pod) in pods.values.joined() {
      for number in pod.ports[name] ?? [] { targets.insert(.init(address: address.description, port: number)) }
    }
    portSets[set] = targets
    return set
  }

  // MARK: The name server

  /// The access to the name server that an egress rule would allow if the name server were a pod.
  private func nameServer(allowedBy rule: Value, _ policy: Policy) -> [Allowance] {
    let (peers, ports) = (rule["to"].elements, rule["ports"].elements)
    let isPeer =
      peers.isEmpty
      || peers.contains { peer in
        peer["ipBlock"].isNull && Self.selector(peer["podSelector"], or: .nothing).matches(Self.dnsLabels)
          && namespaces(of: peer, policy).contains(Self.dnsNamespace)
      }
    guard isPeer else { return [] }
    let linked = nodes.lazy.compactMap(\.nameServer).first { IPFamily($0) == family }
    let servers = [podCIDR?.gateway, linked].compactMap { $0 }.sorted().map { $0...$0 }
    guard !servers.isEmpty else { return [] }
    return Self.dnsPorts.filter { own in
      ports.isEmpty
        || ports.contains { port in
          ServicePort.Transport(of: port) == own.transport
            && (port["port"].string == own.name || Self.numbers(port)?.contains(53) == true)
        }
    }.map {
      Allowance(peer: .addresses(servers), ports: .numbers($0.transport, [53...53]), policy: policy.name)
    }
  }
}

extension [String: Set<ServicePort.Target>] {
  /// Changes only the sets that exist, and returns whether there was one.
  fileprivate mutating func setPorts(of pod: PolicyPod, at address: IPAddress, isPresent: Bool) -> Bool {
    var hasChanged: Bool = false
    for (name, numbers) in pod.ports where self[name.setName] != nil {
      let targets: [ServicePort.Target] = numbers.map { .init(address: address.description, port: $0) }
      if isPresent { self[name.setName]?.formUnion(targets) } else { self[name.setName]?.subtract(targets) }
      hasChanged = true
    }
    return hasChanged
  }
}
