import Primitives

/// Decides a cluster's pod and service ranges from the user's flags and the networks that the machine uses.
///
/// A node routes both ranges to itself, so a range that overlaps the LAN cuts the machine off. A new cluster therefore
/// takes the first free candidates: on a LAN of 10.100.0.0/24, which lies in 10.96.0.0/12, its Services get
/// 10.245.0.0/16. From then on the ranges are fixed, and a machine that collides with them can't join.
public struct RangePlan: Sendable {
  /// `--cluster-cidr` and `--service-cidr`.
  public private(set) var pods: [CIDR]?
  public private(set) var services: [CIDR]?
  /// Given values of ``ClusterNetwork/agentFlags``.
  public var agent: [String: String] = [:]
  /// Ranges from `--extra-config`, an option that predates the range checks. Each replaces any other range of its IP
  /// family.
  public var podOverride: CIDR?
  public var serviceOverride: CIDR?
  /// `--virtual-ip`.
  public var virtualIPSetting: String?

  private static let reserved: [CIDR] = CIDR.list(
    "0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/8", "fe80::/10", "ff00::/8")
  /// Docker fills 172.16.0.0/12 from below. 198.18.0.0/15 is for machines that route all private ranges.
  private static let spare: [CIDR] = {
    let starts: [[String]] = [
      (245...254).map { "10.\($0)" }, (20...29).reversed().map { "172.\($0)" }, ["198.18", "198.19"],
    ]
    return starts.joined().compactMap { CIDR($0 + ".0.0/16") }
  }()

  public init() {}

  /// Reads the two flags.
  public init(pods: String?, services: String?) throws {
    // Each node takes a /24 or a /64.
    self.pods = try pods.map { try Self.parse($0, "--cluster-cidr", v4: 8...24, v6: 48...64) }
    self.services = try services.map { try Self.parse($0, "--service-cidr", v4: 8...29, v6: 64...125) }
    guard let pods = self.pods, let services = self.services else { return }
    guard pods.map(\.isV6) == services.map(\.isV6) else {
      throw UsageFailure("--cluster-cidr and --service-cidr must have the same IP families in the same order")
    }
    for (pod, service) in zip(pods, services) where pod.overlaps(service) {
      throw UsageFailure("--cluster-cidr \(pod) overlaps --service-cidr \(service)")
    }
  }

  private static func parse(_ text: String, _ flag: String, v4: ClosedRange<Int>, v6: ClosedRange<Int>) throws -> [CIDR]
  {
    guard let ranges = CIDR.networks(text) else {
      throw UsageFailure(
        "\(flag) must be a network such as \(CIDR(text)?.masked ?? spare[0]), or an IPv4 and an IPv6 network with a "
          + "comma between them, not '\(text)'")
    }
    for range in ranges {
      let lengths = range.isV6 ? v6 : v4
      guard lengths.contains(range.prefixLength) else {
        throw UsageFailure("\(flag) \(range) needs a prefix length from \(lengths.lowerBound) to \(lengths.upperBound)")
      }
      if let block = reserved.first(where: range.overlaps) {
        throw UsageFailure("\(flag) \(range) overlaps the reserved addresses \(block)")
      }
    }
    return ranges
  }

  // MARK: Decisions

  /// The network of a new cluster.
  ///
  /// - Parameters:
  ///   - families: for each of the machine's IP families, whether it is IPv6. A range given by flag takes precedence.
  ///   - used: the networks that the machine uses, including those of other clusters.
  ///   - random: the global ID of the IPv6 ranges. Source: RFC 4193, section 3.2.
  public func found(families: [Bool], among used: [UsedNetwork], random: UInt64) throws -> ClusterNetwork {
    let families = (pods ?? services)?.map(\.isV6) ?? families
    var taken = given
    func pick(_ flag: String, override: CIDR?, v4: [CIDR], v6: (subnet: UInt64, length: Int)) throws -> [CIDR] {
      try families.map { isV6 in
        if let override, override.isV6 == isV6 { return override }
        let unique = (0..<16 as Range<UInt64>).map { attempt in
          let site: UInt64 = 0xFD << 40 | (random &+ attempt) & 0xFF_FFFF_FFFF
          return CIDR(IPAddress(UInt128(site << 16 | v6.subnet) << 64, isV6: true), prefixLength: v6.length)
        }
        let free = (isV6 ? unique : v4 + Self.spare).first { range in
          !taken.contains(where: range.overlaps) && !used.contains { $0.collides(with: range) }
        }
        guard let free else {
          throw StartFailure(
            "every default range overlaps a network of this machine: give an unused range with \(flag)")
        }
        taken.append(free)
        return free
      }
    }
    let standard = ClusterNetwork.standard
    let network = try applied(
      to: ClusterNetwork(
        pods: pods ?? pick("--cluster-cidr", override: podOverride, v4: standard.pods, v6: (0x100, 56)),
        services: services ?? pick("--service-cidr", override: serviceOverride, v4: standard.services, v6: (0, 112))))
    if let collision = collisions(of: network, with: used).first {
      throw StartFailure("\(collision): give another range, or omit the flag to get a free one")
    }
    return network
  }

  /// The network of a machine that is about to join.
  ///
  /// - Parameters:
  ///   - published: nil for a cluster of an earlier release, or of kubeadm.
  ///   - used: the machine's networks that aren't those of the given cluster.
  public func join(_ published: ClusterNetwork?, among used: (ClusterNetwork) -> [UsedNetwork]) throws -> ClusterNetwork
  {
    // A cluster moves to CNI plug-ins node by node.
    // Releases up to 0.2.4 didn't publish the domain, so its absence doesn't mean the default.
    for (flag, value) in agent where value != "cni" && (flag != "cluster-domain" || published?.domain != nil) {
      // Nodes work together whatever their default seccomp profile is.
      if flag == "seccomp-default" { continue }
      if let published, let theirs = published.agent[flag] ?? ClusterNetwork.agentFlags[flag], theirs != value {
        throw StartFailure("--\(flag) \(value) differs from the cluster's \(theirs): omit the flag")
      }
    }
    let standard = ClusterNetwork.standard
    let network = try resume(
      published ?? ClusterNetwork(pods: pods ?? standard.pods, services: services ?? standard.services))
    guard ClusterNetwork(values: network.values) != nil else {
      throw StartFailure("the cluster doesn't publish its ranges: give both --cluster-cidr and --service-cidr")
    }
    let used = used(network)
    guard let collision = collisions(of: network, with: used).first else { return network }
    if let remedy = used.leftoverRemedy(in: network) { throw StartFailure("cannot join: \(collision); \(remedy)") }
    var confirmed = self
    (confirmed.pods, confirmed.services) = (network.pods, network.services)
    var remedy = "Renumber that network, or create the cluster with another --cluster-cidr or --service-cidr"
    if confirmed.collisions(of: network, with: used).isEmpty {
      remedy =
        "If no host behind that route lies in the range, confirm it by adding --cluster-cidr "
        + "\(network.pods.flagValue) --service-cidr \(network.services.flagValue)"
    } else if published == nil {
      remedy += ". The cluster doesn't publish its ranges: if they differ from these, give the actual ranges"
    }
    throw StartFailure("cannot join: \(collision), which this machine could no longer reach. \(remedy)")
  }

  /// The network of a machine that belongs to a cluster.
  public func resume(_ recorded: ClusterNetwork) throws -> ClusterNetwork {
    let network = applied(to: recorded)
    for (flag, given, fixed) in [
      ("--cluster-cidr", pods, network.pods), ("--service-cidr", services, network.services),
    ] {
      guard let given, given != fixed else { continue }
      throw StartFailure(
        "\(flag) \(given.flagValue) differs from the cluster's \(fixed.flagValue). Ranges are fixed when a cluster is "
          + "created: omit the flag, or create a new cluster")
    }
    return network
  }

  /// The network of a restored store, whose pod range was guessed from its nodes. A given range may correct the guess.
  public func correcting(_ guessed: ClusterNetwork, nodeRanges: [CIDR]) throws -> ClusterNetwork {
    guard let pods else { return guessed }
    if let stray = nodeRanges.first(where: { range in !pods.contains { $0.contains(range) } }) {
      throw StartFailure("--cluster-cidr \(pods.flagValue) lacks the restored nodes' addresses \(stray)")
    }
    var network: ClusterNetwork = guessed
    if pods.map(\.isV6) == guessed.pods.map(\.isV6) { network.pods = pods }
    return network
  }

  /// One sentence for each range that collides. A range that the user has named may lie within a wider route.
  public func collisions(of network: ClusterNetwork, with used: [UsedNetwork]) -> [String] {
    network.ranges.compactMap { range in
      let found = used.filter { $0.collides(with: range) }
      let worst = found.first { !$0.merelyCovers(range) } ?? (given.contains(range) ? nil : found.first)
      return worst.map { "the \(network.pods.contains(range) ? "pod" : "service") range \(range) overlaps \($0)" }
    }
  }

  /// The subnets of the bridge between a machine and its nodes' namespaces, one for each family.
  public static func bridge(for network: ClusterNetwork, last: [CIDR], among used: [UsedNetwork]) throws -> [CIDR] {
    try network.pods.map { pods in
      func isFree(_ block: CIDR, isStrict: Bool) -> Bool {
        block.isV6 == pods.isV6 && !network.ranges.contains(where: block.overlaps)
          && !used.contains { $0.collides(with: block) && (isStrict || !$0.merelyCovers(block)) }
      }
      if let kept = last.first(where: { isFree($0, isStrict: false) }) { return kept }
      let all = [("172.30.", ".0/24"), ("10.255.", ".0/24"), ("fd6d:7570:", "::/64")].flatMap { start, end in
        (0..<256).compactMap { CIDR("\(start)\($0)\(end)") }
      }
      let free = all.first { isFree($0, isStrict: true) } ?? all.first { isFree($0, isStrict: false) }
      guard let free else { throw StartFailure("no network such as 172.30.N.0/24 is free for this cluster's nodes") }
      return free
    }
  }

  private var given: [CIDR] { (pods ?? []) + (services ?? []) + [podOverride, serviceOverride].compactMap { $0 } }

  /// The recorded network with this start's overrides and agent flags applied. Both may differ from start to start.
  public func applied(to recorded: ClusterNetwork) -> ClusterNetwork {
    var network = recorded
    network.pods = recorded.pods.map { $0.isV6 == podOverride?.isV6 ? podOverride ?? $0 : $0 }
    network.services = recorded.services.map { $0.isV6 == serviceOverride?.isV6 ? serviceOverride ?? $0 : $0 }
    network.agent.merge(agent) { $1 }
    network.virtualIPSetting = virtualIPSetting ?? recorded.virtualIPSetting
    return network
  }
}
