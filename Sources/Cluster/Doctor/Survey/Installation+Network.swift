import ClusterDNS
import ClusterPlan
import DNS
import Glibc
import KubeClient
import Linux
import Machines
import NodeAgent
import NodeNetwork
import Primitives
import Supervisor

extension Installation {
  func firewall() async throws -> FirewallFacts {
    guard geteuid() == 0 else { throw Finding.needsRoot(to: "read the firewall's rules") }
    let state = try state.get()
    let firewall = try await blocking {
      // Unreadable rules must not be mistaken for the absence of a firewall.
      do { try SystemProgram("nft").run(["list", "tables"]) } catch {
        throw Finding.skipped("NoRules", "cannot read the firewall's rules: \(error)", remedy: "see the 'kernel' check")
      }
      return MachineFirewall.detect()
    }
    let agents = await agents.value
    func port(of url: String?) -> Int? { url.flatMap { Kubeconfig.Server(url: $0) }?.port }
    let network = state?.network ?? .standard
    var ports: [MachineFirewall.Ports] = [.tcp(agents.settings.first?.port ?? 10_250)]
    if let port = network.vxlanPort { ports.append(.udp(port)) }
    if state?.workerOf == nil {
      let store = port(of: state?.storeURL) ?? 2_379
      ports += [.tcp(port(of: state?.apiServerURL) ?? 6_443), .tcp(store, to: store + 1)]
    }
    if firewall != nil, let node = agents.settings.first?.name {
      ports += await ingressPorts(of: node).map { .tcp($0) }
    }
    let ranges = agents.settings.isEmpty ? [] : network.pods
    return FirewallFacts(
      active: firewall.map {
        ("\($0)", $0.commands(opening: ports, andVRRPFor: state?.workerOf == nil ? network.virtualIP : nil))
      },
      disabledForwarding: ranges.map { $0.isV6 ? "net.ipv6.conf.all.forwarding" : "net.ipv4.ip_forward" }
        .filter { Disk.readLine("/proc/sys/" + $0.replacing(".", with: "/")) == "0" },
      reports: agents.reports, obstacle: agents.skipped)
  }

  func ranges() async throws -> RangeFacts {
    let used = try await blocking { UsedNetwork.all() }
    guard let state = try state.get() else {
      guard (try? nodes.get()) == nil, server == nil else {
        throw Finding.skipped(
          "RangesUnknown", "\(directory) has no record of the cluster's ranges",
          remedy: "run the printed join command, which checks for overlapping ranges")
      }
      return RangeFacts(used: used, lacksIPv4: MachineNetwork.lacksIPv4)
    }
    let (network, bridges) = (state.network ?? .standard, await agents.value.settings.map(\.bridge))
    let foreign = used.foreign(to: network) { UsedNetwork.isClusterLink($0) || bridges.contains(where: $0.hasPrefix) }
    return RangeFacts(network: network, used: foreign)
  }

  func mtu() async -> MTUFacts {
    let (address, agents) = ((try? state.get())?.address.flatMap { IPAddress($0) }, await agents.value)
    return MTUFacts(
      linkMTU: Int(Machine.outboundMTU(alsoBy: address)), reports: agents.reports, obstacle: agents.skipped)
  }

  func dns() async throws -> DNSFacts {
    let agent = await agents.value.settings.first
    let probes = try await blocking(inNetworkOf: agent?.pid) {
      let servers = agent?.upstreamServers ?? ResolverConfiguration(NodeResolver().text).servers
      // Query the root zone: that reveals nothing about this machine, and every resolver can answer it.
      let query = DomainNameQuery.question("", .zone)
      return Probe.run(servers.prefix(Checkup.Limits.sockets).map { Probe(host: $0, port: 53, query: query) })
    }
    return DNSFacts(servers: probes.map { ($0.host, $0.contact) })
  }

  func service() async throws -> [Finding] {
    let nodes = try nodes.get()
    guard !nodes.isEmpty else {
      throw Finding.skipped(
        "NoNode", "this machine runs no node", remedy: "run 'martlet doctor' on a machine that runs a node")
    }
    return await nodes.concurrentMap { node in
      do { return try await service(from: node).findings } catch { return [Finding(error)] }
    }.flatMap(\.self)
  }

  private func service(from node: Node) async throws -> ServiceFacts {
    let agent = try await blocking { try AgentConnection(node, timeout: timeout / 3) }
    let settings = agent.settings
    if let message = settings.notReadyMessage {
      throw Finding.failure(
        "PodsCannotStart", "node \(settings.name): \(message)",
        remedy: "start the container runtime, or install the network add-on and read its pods' logs")
    }
    if let failure = settings.pluginFailures?.first {
      throw Finding.failure(
        "PodsCannotStart", "node \(settings.name): \(failure)",
        remedy: "put the add-on's plugins and containernetworking-plugins where the runtime looks (--cni-bin-dir, or "
          + "containerd's bin_dir), and read the add-on's logs")
    }
    guard let address = settings.serviceAddress.flatMap({ IPAddress($0) }), let nameServer = settings.nameServer else {
      throw Finding.skipped(
        "NoAPI", "node \(settings.name) has not loaded any Services yet", remedy: "see the 'api' check")
    }
    // Paths that are down are reported by the `nodes` check.
    let paths = (PathFiles(ofProcess: "\(settings.pid)").report()?.paths ?? []).filter { $0.state == .up }
      .prefix(Checkup.Limits.podPeers)
    let query = DomainNameQuery.question(
      "kubernetes.default.svc.\(settings.domain)", address.isV6 ? .longAddress : .address)
    let probes = [Probe(host: "\(address)", port: 443), Probe(host: nameServer, port: 53, query: query)]
    let peers = paths.compactMap { path in CIDR(path.podCIDR).map { (node: path.node, gateway: $0[1]) } }
    let hasPod = settings.usesCNI != true
    // With CNI plug-ins the sandbox uses the node's network, so it only tests the runtime. Agents of earlier releases
    // can't start such a sandbox.
    let startsSandbox = hasPod || settings.pluginFailures != nil
    let pod = startsSandbox ? try await blocking { try agent.startPod(timeout: timeout) } : settings.pid
    // A node's firewall lets other nodes' pods ping its bridge, but reach none of its ports.
    async let pinging = blocking(inNetworkOf: pod) { try Probe.ping(peers.map(\.gateway)) }
    let ended = try await blocking(inNetworkOf: pod) { Probe.run(probes) }
    let pinged = try await pinging
    try await blocking { agent.removePod() }
    return ServiceFacts(
      node: settings.name, address: "\(address)", service: ended[0].contact, nameServer: nameServer,
      lookup: ended[1].contact, resolved: ended[1].resolvedAddresses,
      peers: zip(peers, pinged).map { ($0.node, $1) }, isFromPod: hasPod)
  }
}
