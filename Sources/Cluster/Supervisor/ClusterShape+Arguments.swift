import ClusterPlan
import Controllers
import Machines
import Primitives
import Replica
import StoreMember

/// The command line of each part.
extension ClusterShape {
  func storeArguments(_ member: Member) -> [String] {
    var clients = [member.clientURL]
    var peers = [member.peerURL]
    var (advertisedClient, advertisedPeer) = (member.clientURL, member.peerURL)
    var security: [String] = []
    if member.name == members.first?.name, let storeURL, let peerURL {
      clients.append(storeURL)
      peers.append(peerURL)
      if sharesStore {
        (advertisedClient, advertisedPeer, peers) = (storeURL, peerURL, [peerURL])
        if let hints = state.store?.peerHints { security += ["--peer-hints", hints.flagValue] }
      }
      let files = StoreCredentials(directory: directory)
      for prefix in ["--", "--peer-"] {
        security += [
          prefix + "cert-file", files.certificate, prefix + "key-file", files.key,
          prefix + "trusted-ca-file", files.authority, prefix + "client-cert-auth=true",
        ]
      }
    }
    var origin = ["--initial-cluster-token", MachineState.clusterToken, "--initial-cluster"]
    switch self.origin {
    case .join(let joined):
      // Only a first start reads the list, but every start checks this member's own entry.
      let others = joined.split(separator: ",").map(String.init).filter { !$0.hasPrefix(member.name + "=") }
      origin += [(others + ["\(member.name)=\(advertisedPeer)"]).joined(separator: ",")]
      origin += ["--initial-cluster-state", "existing", "--auto-promote=true"]
    case .refuse:
      origin += ["\(member.name)=\(advertisedPeer)", "--initial-cluster-state", "existing"]
    case .found:
      origin += [Self.founders(options).map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")]
    }
    let own: [String] = [
      "store", "--name", member.name, "--data-dir", storeDirectory(member.name),
      "--listen-client-urls", clients.joined(separator: ","), "--advertise-client-urls", advertisedClient,
      "--listen-peer-urls", peers.joined(separator: ","), "--initial-advertise-peer-urls", advertisedPeer,
    ]
    return own + origin + security + storeProtection + storeBudget + storeMetrics(member) + options.archiveFlags
  }

  /// The members' settings that spare the disk.
  static let storeEnvironment: [String: String] = [
    // Events expire by leases of an hour, and minutes don't matter to them. This is etcd's interval.
    "ETCD_LONG_LEASE_CHECKPOINT_INTERVAL": "5m",
    // Leases, and the key through which API servers take turns to compact.
    "ETCD_ETCD_ARCHIVE_RENEWAL_PREFIXES": "/registry/leases/,compact_rev_key",
  ]

  private func storeMetrics(_ member: Member) -> [String] {
    guard options.exposesStoreMetrics, member.name == members.first?.name else { return [] }
    return ["--listen-metrics-urls", "http://\(address.urlHost):2381"]
  }

  /// Divides the memory among the members, each of which would otherwise assume that it has the whole machine. One
  /// share is left for the other parts and the pods.
  private var storeBudget: [String] {
    guard let limit = MemoryLimit.ofThisProcess else { return [] }
    return ["--memory-budget-bytes", "\(max(limit.bytes / (members.count + 1), MemoryBudget.leastBytes))"]
  }

  /// Protects the API server's keys: its objects, and the key through which API servers take turns to compact.
  private var storeProtection: [String] {
    if options.flags.openStore { return [] }
    return ["--protected-prefixes", "/registry/,compact_rev_key"]
      + (options.sudoUser.map { ["--trusted-uids", "\($0)"] } ?? [])
  }

  func apiServerArguments(_ index: Int) -> [String] {
    var arguments = [
      "apiserver", "--etcd-servers", endpoints, "--data-dir", apiServerDirectory(index),
      "--secure-port", "\(apiPorts[index])", "--service-cluster-ip-range", network.services.flagValue,
      "--follow-cluster-access", "--history-file", "\(directory)/\(HistoryRecord.fileName)",
      "--reserved-node-ports", reservedPortList,
    ]
    if !options.flags.openStore, options.foreignStore == nil { arguments.append("--etcd-verify-listener") }
    if let peerURL { arguments += ["--own-store-member", peerURL] }
    if isReachable {
      arguments += ["--bind-address", network.hasV6 ? "::" : "0.0.0.0"]
      arguments += ["--advertise-address", "\(externalAPIAddress ?? address)"]
    }
    arguments += internalAPIAddresses.flatMap { ["--internal-bind-address", "\($0)"] }
    if externalAPIAddress != nil {
      arguments += ["--kubelet-preferred-address-types", "ExternalIP,InternalIP,Hostname"]
    }
    arguments += (addresses + options.externalAddresses).flatMap { ["--certificate-host", "\($0)"] }
    if let virtualIP {
      arguments += [usableVirtualIP == nil ? "--certificate-host" : "--kubeconfig-host", "\(virtualIP)"]
    }
    if let domain = network.domain { arguments += ["--certificate-host", "kubernetes.default.svc.\(domain)"] }
    // Pods' new connections go to the other machines before this one's port closes.
    if sharesStore { arguments += ["--shutdown-delay-duration", "1s"] }
    if let bridge { arguments += ["--certificate-host", "\(bridge.address)"] }
    for node in nodes where index == 0 {
      arguments += ["--node", "\(node.name)=\((node.addresses + externalAddresses(of: node)).flagValue)"]
    }
    return arguments
  }

  func schedulerArguments(_ index: Int) -> [String] {
    ["scheduler", "--kubeconfig", directory + "/scheduler.kubeconfig"] + controlPlaneFlags(index)
  }

  func controllerArguments(_ index: Int) -> [String] {
    [
      "controllers", "--kubeconfig", directory + "/controller-manager.kubeconfig",
      "--cluster-signing-cert-file", directory + "/pki/ca.crt", "--cluster-signing-key-file", directory + "/pki/ca.key",
      "--allocate-node-cidrs", "--cluster-cidr", network.pods.flagValue,
      "--service-cluster-ip-range", network.services.flagValue,
      "--load-balancer-reserved-ports", reservedPortList, "--add-on-objects", addOnObjects,
    ] + (index == 0 ? manifestFlags : []) + controlPlaneFlags(index)
  }

  private var manifestFlags: [String] {
    ["--manifests-dir", directory + "/manifests"] + (nodes.first.map { ["--manifests-node", $0.name] } ?? [])
  }

  private var addOnObjects: String {
    let names: [String] =
      (options.overrides("--cluster-dns", of: "node") ? [] : ["kube-dns"])
      + (options.value(of: "--local-storage-class", for: "apiserver") == "false" ? [] : ["local-path"])
    return names.isEmpty ? "none" : names.joined(separator: ",")
  }

  func agentArguments(_ node: Node) -> [String] {
    let pki = directory + "/pki"
    let credentials =
      state.workerOf.map { ["--join", $0] } ?? [
        "--tls-cert-file", "\(pki)/node-\(node.name).crt", "--tls-private-key-file", "\(pki)/node-\(node.name).key",
        "--client-ca-file", "\(pki)/ca.crt",
      ]
    var shared = network.agent.map { "--\($0.key)=\($0.value)" }.sorted()
    if case let external = externalAddresses(of: node), !external.isEmpty {
      shared += ["--node-external-ip", external.flagValue]
    }
    return ["node"] + clientFlags(node) + credentials + shared + [
      "--data-dir", node.directory, "--image-dir", imageDirectory, "--address", node.addresses.flagValue,
      "--port", "\(options.nodePort)", "--service-cidr", network.services.flagValue,
      "--registry-config-dir", directory,
    ]
  }

  /// A NAT leads to the machine's network, not into a namespace.
  private func externalAddresses(of node: Node) -> [IPAddress] { node.slot == nil ? options.externalAddresses : [] }

  func proxyArguments(_ node: Node) -> [String] {
    let metrics = options.flags.exposeMetrics ? ["--metrics-bind-address", "\(node.address):10249"] : []
    return ["proxy"] + clientFlags(node) + metrics
      + ["--cluster-cidr", network.pods.flagValue, "--reserved-ports", Self.list(reservedPorts(of: node))]
  }

  /// - Parameter part: `dns` or `ingress`. A new process takes over from the old one through the socket,
  ///   which lies in their working directory, the run directory: a socket's path has 107 bytes at most.
  func handoverArguments(_ part: String, _ node: Node) -> [String] {
    [part] + clientFlags(node) + [
      "--handover-socket", "\(part)-\(node.slot ?? 0).sock",
    ] + (part == "dns" && network.usesCNI ? ["--address", "\(network.services[0].first)"] : [])
      + (network.domain.map { ["--cluster-domain=\($0)"] } ?? [])
  }

  /// The ports that no Service may take over. The third store member's ports lie in the NodePort range.
  private var ownPorts: [Int] {
    members.flatMap { [$0.clientPort, $0.peerPort] } + apiPorts + [kubeletPort] + configuredPorts
  }

  /// The usual ports of all machines, and this machine's own, as the value of a flag.
  private var reservedPortList: String { LoadBalancerSettings().reservedPortList + "," + Self.list(ownPorts) }

  /// A node in a namespace has none of the machine's ports.
  func reservedPorts(of node: Node) -> [Int] { node.slot == nil ? ownPorts : [kubeletPort] + configuredPorts }

  /// The TCP ports to which `--extra-config` moves the parts.
  private var configuredPorts: [Int] {
    func ports(_ flags: [String], of part: String) -> [Int] {
      let places: [String] = flags.compactMap { options.value(of: $0, for: part) }.flatMap(\.commaSeparated)
      return places.compactMap { place -> Int? in
        guard IPAddress(place) == nil, let last = place.split(separator: ":").last,
          let port = UInt16(last.prefix(while: \.isNumber)), port != 0
        else { return nil }
        return Int(port)
      }
    }
    let flags: [String] = [
      "--secure-port", "--metrics-bind-address", "--healthz-bind-address", "--listen-client-urls",
      "--listen-client-http-urls", "--listen-peer-urls", "--listen-metrics-urls",
    ]
    // The controller keeps load balancers from the Ingress's ports, but node ports are assigned without it.
    let ingress = options.flags.noIngress ? [] : ports(["--http-port", "--https-port"], of: "ingress")
    return Self.parts.flatMap { ports(flags, of: $0) } + ingress.filter { (30_000...32_767).contains($0) }
  }

  private static func list(_ ports: [Int]) -> String { ports.map(String.init).joined(separator: ",") }

  private func controlPlaneFlags(_ index: Int) -> [String] {
    // Only the first scheduler and the first controller manager serve metrics, on the well-known ports.
    let exposed = options.flags.exposeMetrics ? ["--bind-address", "\(address)"] : []
    return serverFlags(host: "127.0.0.1", first: index) + (index > 0 ? ["--metrics-bind-address", ""] : exposed)
  }

  private func clientFlags(_ node: Node) -> [String] {
    let host = node.slot == nil ? "127.0.0.1" : (bridge?.address ?? address).urlHost
    return ["--kubeconfig", kubeconfig(of: node), "--node-name", node.name]
      + serverFlags(host: host, first: node.slot ?? 0)
  }

  /// A client begins with one of this machine's API servers, and turns to the others and to other machines' if it fails.
  private func serverFlags(host: String, first: Int) -> [String] {
    apiPorts.indices.flatMap { ["--server", "https://\(host):\(apiPorts[(first + $0) % apiPorts.count])"] }
      + ["--server-file", serverFile.path]
  }
}
