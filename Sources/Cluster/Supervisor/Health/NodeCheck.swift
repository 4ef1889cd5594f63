import ClusterPlan
import DNS
import Glibc
import HealthEvidence
import Linux
import Machines
import Primitives

/// Tries from one node's network what its pods and its sites' clients rely on. No application gets a request.
struct NodeCheck: Sendable {
  /// A probe, and what its outcome means.
  private typealias Trial = (probe: Probe, judge: (Probe) -> Attempt)

  /// From how many pods the network is tried, until one succeeds.
  private static let triedPods: Int = 2

  let shape: ClusterShape
  let node: ClusterShape.Node
  /// The descriptor of the node's network namespace; nil for the machine's.
  let network: Int32?

  var check: MachineCheck {
    let (sockets, pings, inside): (BlockingWork, BlockingWork, BlockingWork) = (.init(), .init(), .init())
    let namespaces: PodNamespaces = PodNamespaces()
    return MachineCheck { plan in
      let name: String = "the network of \(node.name)"
      guard let plan else { return [Attempt(name, .failed("can't be tried: no API server says what to try"))] }
      guard let own = plan.nodes.first(where: { $0.name == node.name }) else {
        return [Attempt(name, .skipped("the node is not ready"))]
      }
      let limit: Duration = MachineCheck.timeout * (Self.triedPods + 1)
      async let paths: [Attempt]? =
        own.peers.isEmpty ? [] : pings.run(within: limit, in: network) { tryPaths(own.peers) }
      async let pods: [Attempt]? = own.pods.isEmpty ? [] : inside.run(within: limit) { tryFromPods(own, namespaces) }
      let ports: [Attempt]? = await sockets.run(within: limit, in: network) {
        let others: [Trial] = own.peers.flatMap { trials(of: $0, balancerPorts: plan.balancerPorts) }
        return Self.run([apiService] + nameServer(own) + ownPorts(own) + others + own.endpoints.map(endpoint))
      }
      guard let ports, let paths = await paths, let pods = await pods else {
        return [Attempt(name, .failed("can't be tried in time"))]
      }
      return ports + paths + pods
    }
  }

  /// Blocks.
  private static func run(_ trials: [Trial]) -> [Attempt] {
    zip(trials, Probe.run(trials.map(\.probe), within: MachineCheck.timeout)).map { $0.judge($1) }
  }

  /// Tries DNS and the API's Service past the rules that only pods meet. Blocks.
  private func tryFromPods(_ plan: MachinePlan.Node, _ namespaces: PodNamespaces) -> [Attempt] {
    let pods: [IPAddress] = plan.pods.prefix(Self.triedPods).compactMap { IPAddress($0) }
    var outcome: Attempt.Outcome?
    namespaces.visit(pods) { _ in
      outcome = .passed
      for attempt in Self.run([apiService] + nameServer(plan)) {
        if case .failed(let problem) = attempt.outcome { outcome = .failed("is cut: \(attempt.name) \(problem)") }
      }
      return outcome == .passed
    }
    guard let outcome else { return [] }
    // A pod may have a firewall of its own, so what other pods have passed says nothing about these.
    var attempt: Attempt = Attempt("the network inside the pods \(pods.flagValue) of \(node.name)", outcome)
    (attempt.mayBeForbidden, attempt.isShared) = (true, true)
    return [attempt]
  }

  private var serviceAddress: IPAddress { shape.network.services[0][1] }

  private func trial(_ name: String, _ probe: Probe) -> Trial {
    (probe, { Attempt(name, problem: $0.contact == .answered ? nil : "\($0.contact)") })
  }

  private var apiService: Trial {
    let name: String = "the Service kubernetes at \(serviceAddress), from \(node.name),"
    func judge(_ probe: Probe) -> Attempt {
      // Pods have a default route even if their node has none.
      if probe.contact == .failed(errorText(ENETUNREACH)) {
        return Attempt("the Service kubernetes", .skipped("a node has no route to the Services' range"))
      }
      var attempt: Attempt = Attempt(name, problem: probe.contact == .answered ? nil : "\(probe.contact)")
      attempt.isShared = true
      return attempt
    }
    return (Probe(host: "\(serviceAddress)", port: 443, until: .offered), judge)
  }

  private func nameServer(_ plan: MachinePlan.Node) -> [Trial] {
    let given: String? = shape.options.value(of: "--cluster-dns", for: "node")?.commaSeparated.first
    guard let server = given ?? plan.nameServer, IPAddress(server) != nil else { return [] }
    let domain: String =
      shape.options.value(of: "--cluster-domain", for: "node") ?? shape.network.domain ?? "cluster.local"
    let (name, host): (String, String) = ("the DNS of \(node.name) at \(server)", "kubernetes.default.svc.\(domain)")
    // kube-proxy in nftables mode drops a node's own packets to the address that its pods ask.
    let mayBeDropped: Bool = shape.options.flags.noProxy && server == "\(shape.network.services[0].first)"
    let query: [UInt8] = DomainNameQuery.question(host, serviceAddress.isV6 ? .longAddress : .address)
    func judge(_ probe: Probe) -> Attempt {
      if mayBeDropped, probe.contact != .answered {
        return Attempt(name, .skipped("another proxy may keep the node itself from asking there"))
      }
      guard probe.contact == .answered else { return Attempt(name, .failed("\(probe.contact)")) }
      return Attempt(
        name, problem: probe.resolvedAddresses.contains("\(serviceAddress)") ? nil : "doesn't resolve \(host)")
    }
    return [(Probe(host: server, port: 53, query: query), judge)]
  }

  private func ownPorts(_ plan: MachinePlan.Node) -> [Trial] {
    let agent: String = shape.options.value(of: "--address", for: "node")?.commaSeparated.first ?? "\(node.address)"
    let places: [(part: String, host: String, port: Int)] =
      [("agent", agent, shape.kubeletPort)]
      + plan.ingressPorts.map { ("Ingress", shape.network.isV6 ? "::1" : "127.0.0.1", $0) }
    return places.filter { $0.port != 0 }.map { part, host, port in
      trial("the \(part) of \(node.name), at port \(port),", Probe(host: host, port: port, until: .accepted))
    }
  }

  private func trials(of peer: MachinePlan.Peer, balancerPorts: [Int]) -> [Trial] {
    Set(peer.ports + balancerPorts).sorted().map { port in
      func judge(_ probe: Probe) -> Attempt {
        // A LoadBalancer's refusal comes from its pod, or says that it has none.
        let passes: Bool = probe.contact == .answered || probe.contact == .refused && !peer.ports.contains(port)
        var attempt: Attempt = Attempt(
          "port \(port) of \(peer.name)", problem: passes ? nil : "\(probe.contact)", peer: peer.name, port: port)
        attempt.mayBeForbidden = true
        return attempt
      }
      return (Probe(host: peer.address, port: port, until: .offered), judge)
    }
  }

  private func endpoint(_ endpoint: MachinePlan.Endpoint) -> Trial {
    func judge(_ probe: Probe) -> Attempt {
      // Only the pod's own kernel refuses. Silence may be a rule that lets clients pass.
      var attempt: Attempt = Attempt("\(endpoint)", problem: probe.contact == .refused ? "refuses" : nil)
      attempt.endpoint = endpoint
      return attempt
    }
    return (Probe(host: endpoint.address, port: endpoint.port, until: .offered), judge)
  }

  /// Pings other nodes' pods, whatever connects them. Blocks.
  private func tryPaths(_ peers: [MachinePlan.Peer]) -> [Attempt] {
    let isWanted: Bool = shape.options.value(of: "--path-probes", for: "node") != "false"
    let targets: [IPAddress] = isWanted ? peers.flatMap(\.pods).compactMap { IPAddress($0) } : []
    let contacts: [Contact]? = try? Probe.ping(targets, within: MachineCheck.timeout)
    let answering: [IPAddress] = zip(targets, contacts ?? []).filter { $1 == .answered }.map(\.0)
    // The agents probe the built-in network too, as far as the other node's bridge.
    let isOnlyEvidence: Bool = shape.network.usesCNI
    return peers.filter { isOnlyEvidence || !$0.pods.isEmpty }.map { peer in
      let pods: [IPAddress] = peer.pods.compactMap { IPAddress($0) }
      let name: String =
        "the path from \(node.name) to the pods \(pods.isEmpty ? "" : pods.flagValue + " ")of \(peer.name)"
      guard isWanted, contacts != nil else { return Attempt(name, .skipped("the node sends no probes")) }
      guard !pods.isEmpty else {
        return Attempt(name, .skipped("no pod runs there in a namespace without network policies"))
      }
      let problem: String = "is cut: no ping is answered. Check that machine's firewall, and the network add-on's logs"
      var attempt: Attempt = Attempt(
        name, problem: pods.contains(where: answering.contains) ? nil : problem, peer: peer.name)
      attempt.mayBeForbidden = !isOnlyEvidence
      return attempt
    }
  }
}
