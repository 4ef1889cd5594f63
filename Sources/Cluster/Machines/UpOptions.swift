import ClusterPlan
import EtcdTransport
import Glibc
import Linux
import Primitives

/// The flags of `martlet up`, checked, and the values that are parsed from them.
public struct UpOptions: Sendable {
  public static let mostNodes = 64

  public let flags: MachineFlags
  /// Absolute, so that it means the same to every part.
  public let directory: String
  /// `--node-ip` and `--node-external-ip`: at most one of each family.
  public let addresses: [IPAddress]
  public var externalAddresses: [IPAddress] = []
  /// Without `--extra-config`; see ``rangePlan(isWorker:)``.
  public let ranges: RangePlan
  public let storePorts: [Int]
  /// The endpoints of an external store; nil if the cluster runs its own.
  public let foreignStore: String?
  /// The user who ran `sudo martlet up`.
  public let sudoUser: UInt32?
  /// One for each API server.
  public let apiPorts: [Int]
  public let nodePort: Int
  /// 0 without nodes.
  public var nodeCount: Int
  public let nodeName: String?
  /// The flags of `martlet snapshot schedule`; nil for no snapshots.
  public var snapshotFlags: [String]?
  /// The flags with which the store's members archive their changes.
  public var archiveFlags: [String] = []
  /// More flags for the processes, by part.
  public var extra: [String: [String]] = [:]
  /// The settings that were accepted but change nothing, each with the reason.
  public var withoutEffect: [String] = []
  public var join: JoinRequest?
  /// `--virtual-ip`, unless the cluster has got it already.
  public var virtualIPSetting: String?

  public init(_ flags: MachineFlags) throws {
    (self.flags, directory) = (flags, NodeFiles.absolute(flags.dataDir))
    addresses = try Self.addresses(flags.advertiseAddress, "--advertise-address")
    ranges = try RangePlan(pods: flags.clusterCidr, services: flags.serviceCidr)
    foreignStore = try flags.storeEndpoints.map(Self.checkedEndpoints)
    storePorts = foreignStore != nil ? [] : try Self.ports(flags.storePorts, "--store-ports", most: 65_534)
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
    if let path: String = flags.defaultLocalStoragePath { try VolumePlace.check(path, isUsed: !flags.noNode) }
    nodeCount = flags.noNode ? 0 : flags.nodes
    nodeName = flags.nodeName?.lowercased()
    if let nodeName, nodeName.isEmpty || !nodeName.allSatisfy(Self.nameLetters.contains) {
      throw UsageFailure("--node-name may contain only letters, digits, '-' and '.', not '\(nodeName)'")
    }
  }

  public var exposesStoreMetrics: Bool { flags.exposeMetrics || flags.etcdExposeMetrics }

  /// Whether the user gave a part this flag.
  public func overrides(_ flag: String, of part: String) -> Bool {
    extra[part]?.contains { $0 == flag || $0.hasPrefix(flag + "=") } ?? false
  }

  /// The last value that the user gave a part's flag.
  public func value(of flag: String, for part: String) -> String? { Self.value(of: flag, in: extra[part] ?? []) }

  /// The last value of a flag in a command line.
  public static func value(of flag: String, in words: [String]) -> String? {
    guard let index = words.lastIndex(where: { $0 == flag || $0.hasPrefix(flag + "=") }) else { return nil }
    return words[index] == flag ? words.dropFirst(index + 1).first : String(words[index].dropFirst(flag.count + 1))
  }

  /// The given address of a family. 127.0.0.1 stands for both.
  public func address(isV6: Bool) -> IPAddress? { addresses.first { $0.isV6 == isV6 || $0.isLoopback } }

  /// Refuses an address of a family that the cluster lacks, and a family that the kernel lacks.
  public func checkAddresses(for network: ClusterNetwork) throws {
    for address in addresses where !address.isLoopback && !network.pods.map(\.isV6).contains(address.isV6) {
      throw StartFailure(
        "--node-ip \(address) is not of the IP family of the cluster's pods, \(network.pods.flagValue)")
    }
    if network.hasV6, nodeCount > 0, Disk.readLine("/proc/sys/net/ipv6/conf/default/disable_ipv6") != "0" {
      throw StartFailure(
        "the cluster has IPv6 ranges, but IPv6 is off on this machine: set the sysctl net.ipv6.conf.all.disable_ipv6 "
          + "to 0, and boot without ipv6.disable=1")
    }
  }

  /// ``ranges``, plus the ranges and agent flags that the user passed directly to the parts.
  public func rangePlan(isWorker: Bool) -> RangePlan {
    var plan = ranges
    plan.virtualIPSetting = virtualIPSetting
    let services =
      isWorker ? value(of: "--service-cidr", for: "node") : value(of: "--service-cluster-ip-range", for: "apiserver")
    plan.podOverride = value(of: "--cluster-cidr", for: isWorker ? "proxy" : "controllers").flatMap { CIDR(pool: $0) }
    plan.serviceOverride = services.flatMap { CIDR(pool: $0) }
    for flag in ClusterNetwork.agentFlags.keys { plan.agent[flag] = value(of: "--" + flag, for: "node") }
    return plan
  }

  // MARK: Parsing

  /// Reads one address, or one of each family.
  public static func addresses(_ text: String?, _ flag: String) throws -> [IPAddress] {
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

  private static let nameLetters = Set("abcdefghijklmnopqrstuvwxyz0123456789-.")

  public static func ports(_ list: String, _ flag: String, most: Int) throws -> [Int] {
    try list.split(separator: ",", omittingEmptySubsequences: false).map { text in
      guard let port = Int(text), (1...most).contains(port) else {
        throw UsageFailure("\(flag): '\(text)' is not a port from 1 to \(most)")
      }
      return port
    }
  }

  private static func checkedEndpoints(_ list: String) throws -> String {
    for url in list.split(separator: ",", omittingEmptySubsequences: false)
    where StoreClient.Endpoint(String(url)) == nil {
      throw UsageFailure("--store-endpoints: '\(url)' is not a URL such as http://127.0.0.1:2379")
    }
    return list
  }
}
