import ClusterPlan
import EtcdTransport
import Glibc
import KubeAPI
import Linux
import Machines
import OrchestratorCommands
import Primitives
import Supervisor

extension UpOptions {
  init(_ flags: UpCommand) throws {
    self.init(directory: NodeFiles.absolute(flags.dataDir))
    addresses = try Self.addresses(flags.advertiseAddress, "--advertise-address")
    ranges = try RangePlan(pods: flags.clusterCidr, services: flags.serviceCidr)
    foreignStore = try flags.storeEndpoints.map(Self.checkedEndpoints)
    storePorts = foreignStore != nil ? [] : try Self.ports(flags.storePorts, "--store-ports", most: 65_534)
    opensStore = flags.openStore
    exposesMetrics = flags.exposeMetrics
    sudoUser = geteuid() == 0 ? getenv("SUDO_UID").flatMap { UInt32(String(cString: $0)) } : nil
    apiPorts = try Self.ports(flags.apiPort, "--api-port", most: 65_535)
    nodePort = try Self.ports("\(flags.nodePort)", "--node-port", most: 65_535)[0]
    let all = storePorts.flatMap { [$0, $0 + 1] } + apiPorts + [nodePort]
    guard Set(all).count == all.count else {
      throw UsageFailure("the ports overlap: each store port also uses the next port for peers")
    }
    guard (1...Self.mostNodes).contains(flags.nodes) else {
      throw UsageFailure("--nodes must be a number from 1 to \(Self.mostNodes), not \(flags.nodes)")
    }
    nodeCount = flags.noNode ? 0 : flags.nodes
    nodeName = flags.nodeName?.lowercased()
    if let nodeName, nodeName.isEmpty || !nodeName.allSatisfy(Self.nameLetters.contains) {
      throw UsageFailure("--node-name may contain only letters, digits, '-' and '.', not '\(nodeName)'")
    }
    isolatesNetwork = flags.isolateNetwork
    if try flags.node.runtimeSocket() != nil, nodeCount > 1 || isolatesNetwork {
      throw UsageFailure(
        "--container-runtime-endpoint needs one node in the machine's own network: omit --nodes and --isolate-network")
    }
    keepsPods = flags.keepPods
    runsIngress = !flags.noIngress
    snapshotFlags = flags.snapshots.scheduleFlags
    images = flags.preloadImage
    var extra = try Self.flagsByPart(flags.extraConfig)
    extra["node", default: []] += try flags.nodeArgument + flags.node.arguments() + flags.upstream.arguments()
    if flags.noProxy { extra["proxy", default: []].append("--services=false") }
    if flags.noNetworkPolicy { extra["proxy", default: []].append("--network-policy=false") }
    // The external address is that of one node, and these flags go to all.
    extra["node", default: []] += try flags.network.arguments().filter { !$0.hasPrefix("--node-external-ip") }
    externalAddresses = try Self.addresses(flags.network.nodeExternalIp, "--node-external-ip")
    for host in flags.tlsSan.flatMap(\.commaSeparated).map({ $0.lowercased() }) {
      guard IPAddress(host) != nil || Names.subdomainProblems(String(host.trimmingPrefix("*."))).isEmpty else {
        throw UsageFailure("--tls-san: '\(host)' is neither a DNS name nor an IP address")
      }
      extra["apiserver", default: []].append("--certificate-host=\(host)")
    }
    // The agent and its second name server must give the same answers at the same address.
    let shared = ["--cluster-domain", "--pod-cidr", "--resolv-conf", "--stub-domain"]
    extra["dns", default: []].insert(contentsOf: Self.values(of: shared, in: extra["node"] ?? []), at: 0)
    join = try flags.join.request()
    let isWorker = join.map { !$0.isControlPlane } ?? ((try? MachineState(directory: directory))?.workerOf != nil)
    for word in try flags.access.arguments(isWorker: isWorker) { extra["apiserver", default: []].append(word) }
    self.extra = extra
    if let join, nodeCount > 1 || nodeCount == 0 && !join.isControlPlane {
      throw UsageFailure("a joining machine runs exactly one node; --no-node needs --control-plane")
    }
  }

  private static func addresses(_ text: String?, _ flag: String) throws -> [IPAddress] {
    guard let text else { return [] }
    let words = text.split(separator: ",", omittingEmptySubsequences: false)
    // The parts' own loopback is 127.0.0.1, and a link-local IPv6 address would need a zone.
    let found = words.compactMap { IPAddress($0) }
      .filter { $0.number != 0 && !($0.isV6 && ($0.isLoopback || $0.isLinkLocal)) }
    guard Set(found.map(\.isV6)).count == words.count else {
      throw UsageFailure(
        "\(flag) must be an IPv4 address such as 10.0.0.1, a routable IPv6 address, or one of each, not '\(text)'")
    }
    return found
  }

  private static func values(of flags: [String], in words: [String]) -> [String] {
    words.indices.flatMap { index -> [String] in
      if flags.contains(words[index]) { return Array(words[index...].prefix(2)) }
      return flags.contains { words[index].hasPrefix($0 + "=") } ? [words[index]] : []
    }
  }

  private static let nameLetters = Set("abcdefghijklmnopqrstuvwxyz0123456789-.")

  private static func ports(_ list: String, _ flag: String, most: Int) throws -> [Int] {
    try list.split(separator: ",", omittingEmptySubsequences: false).map { text in
      guard let port = Int(text), (1...most).contains(port) else {
        throw UsageFailure("\(flag): '\(text)' is not a port from 1 to \(most)")
      }
      return port
    }
  }

  private static func flagsByPart(_ texts: [String]) throws -> [String: [String]] {
    var extra: [String: [String]] = [:]
    for text in texts {
      let halves = text.split(separator: ".", maxSplits: 1).map(String.init)
      guard halves.count == 2, ClusterShape.parts.contains(halves[0]), halves[1].contains("="),
        !halves[1].hasPrefix("-")
      else {
        throw UsageFailure(
          "--extra-config must be PART.FLAG=VALUE, such as controllers.node-monitor-period=1s, not '\(text)'; "
            + "parts are "
            + ClusterShape.parts.joined(separator: ", "))
      }
      extra[halves[0], default: []].append("--" + halves[1])
    }
    return extra
  }

  private static func checkedEndpoints(_ list: String) throws -> String {
    for url in list.split(separator: ",", omittingEmptySubsequences: false)
    where StoreClient.Endpoint(String(url)) == nil {
      throw UsageFailure("--store-endpoints: '\(url)' is not a URL such as http://127.0.0.1:2379")
    }
    return list
  }
}
