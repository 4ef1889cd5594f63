import ClusterPlan
import Linux
import Primitives

/// The flags of `martlet up`, checked.
public struct UpOptions: Sendable {
  public static let mostNodes = 64

  /// Absolute, so that it means the same to every part.
  public let directory: String
  /// `--node-ip` and `--node-external-ip`: at most one of each family.
  public var addresses: [IPAddress] = []
  public var externalAddresses: [IPAddress] = []
  /// Without `--extra-config`; see ``rangePlan(isWorker:)``.
  public var ranges: RangePlan = RangePlan()
  public var storePorts: [Int] = []
  /// The store, where it isn't this cluster's.
  public var foreignStore: String?
  /// Whether the store trusts everybody who reaches the loopback.
  public var opensStore: Bool = false
  public var exposesMetrics: Bool = false
  /// The user who ran `sudo martlet up`.
  public var sudoUser: UInt32?
  /// One for each API server.
  public var apiPorts: [Int] = []
  public var nodePort: Int = 0
  /// 0 without nodes.
  public var nodeCount: Int = 0
  public var nodeName: String?
  public var isolatesNetwork: Bool = false
  public var keepsPods: Bool = false
  public var runsIngress: Bool = false
  /// The flags of `martlet snapshot schedule`; nil for no snapshots.
  public var snapshotFlags: [String]?
  public var images: [String] = []
  /// More flags for the processes, by part.
  public var extra: [String: [String]] = [:]
  public var join: JoinRequest?

  /// Options that run nothing.
  public init(directory: String) { self.directory = directory }

  /// Whether the user gave a part this flag.
  public func overrides(_ flag: String, of part: String) -> Bool {
    extra[part]?.contains { $0 == flag || $0.hasPrefix(flag + "=") } ?? false
  }

  /// The last value that the user gave a part's flag.
  public func value(of flag: String, for part: String) -> String? {
    let words = extra[part] ?? []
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

  /// With what the user gave the parts themselves.
  public func rangePlan(isWorker: Bool) -> RangePlan {
    var plan = ranges
    let services =
      isWorker ? value(of: "--service-cidr", for: "node") : value(of: "--service-cluster-ip-range", for: "apiserver")
    plan.podOverride = value(of: "--cluster-cidr", for: isWorker ? "proxy" : "controllers").flatMap { CIDR(pool: $0) }
    plan.serviceOverride = services.flatMap { CIDR(pool: $0) }
    for flag in ClusterNetwork.agentFlags.keys { plan.agent[flag] = value(of: "--" + flag, for: "node") }
    return plan
  }
}
