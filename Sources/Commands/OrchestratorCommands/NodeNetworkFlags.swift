import ArgumentParser
import Containers
import DeclaredFlags
import NodeNetwork
import Primitives

/// How a node reaches the other nodes' pods: flags of `node` and `up`.
public struct NodeNetworkFlags: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "How pods reach other nodes: routes, vxlan, auto or cni. The default, auto, uses VXLAN where direct "
        + "routes don't work. With cni, the CNI plugins configured in --cni-conf-dir set up the pods' network.",
      valueName: "mode"))
  public var podNetwork: String?

  @Option(help: ArgumentHelp("UDP port of VXLAN, the same on all nodes (default: 8472).", valueName: "port"))
  public var vxlanPort: Int?

  @Option(
    help: ArgumentHelp(
      "MTU of the pods' interfaces (default: the lowest MTU of the network paths to other nodes).", valueName: "bytes"))
  public var podMtu: Int?

  @Option(
    help: ArgumentHelp(
      "Address at which machines in other networks reach this machine. It needn't be assigned to one of this "
        + "machine's interfaces.",
      valueName: "address"))
  public var nodeExternalIp: String?

  @Option(
    help: ArgumentHelp(
      "Whether VXLAN packets between subnets go to the nodes' external addresses, unencrypted (default: false). On a "
        + "control-plane machine, true applies to all nodes.",
      valueName: "bool"))
  public var flannelExternalIp: Bool?

  @Option(
    help: ArgumentHelp(
      "Whether the node checks its network paths to other nodes with pings (default: true).", valueName: "bool"))
  public var pathProbes: Bool?

  @Option(
    help: ArgumentHelp("Directory of the CNI network configurations (default: /etc/cni/net.d).", valueName: "directory")
  )
  public var cniConfDir: String?

  @Option(
    help: ArgumentHelp("Directories of the CNI plugins (default: /opt/cni/bin,/usr/lib/cni).", valueName: "directories")
  )
  public var cniBinDir: String?

  @Option(help: ArgumentHelp("Time limit of each call of a CNI plugin (default: 2m).", valueName: "duration"))
  public var cniTimeout: String?

  public init() {}

  /// Nil unless plug-ins connect the pods.
  func cni() throws -> CNISettings? {
    let settings = try pluginSettings()
    if podNetwork == "cni" {
      guard podMtu == nil else { throw UsageFailure("--pod-mtu: with --pod-network cni the plugins set the MTU") }
      return settings
    }
    guard cniConfDir ?? cniBinDir ?? cniTimeout == nil else {
      throw UsageFailure("--cni-conf-dir, --cni-bin-dir and --cni-timeout need --pod-network cni")
    }
    return nil
  }

  private func pluginSettings() throws -> CNISettings {
    var settings = CNISettings()
    if let cniConfDir { settings.configurationDirectory = cniConfDir }
    if let cniBinDir { settings.programDirectories = cniBinDir.commaSeparated }
    if let cniTimeout { settings.timeout = try NodeMonitoringFlags.duration(cniTimeout, "--cni-timeout") }
    for path in [settings.configurationDirectory] + settings.programDirectories where !path.hasPrefix("/") {
      throw UsageFailure("--cni-conf-dir and --cni-bin-dir take absolute paths, not '\(path)'")
    }
    return settings
  }

  /// The same flags for a child process, checked.
  public func arguments() throws -> [String] {
    _ = (try options(), try externalAddresses(), try pluginSettings())
    return givenArguments
  }

  public func externalAddresses() throws -> [IPAddress] {
    try nodeExternalIp.map { try Self.addresses($0, flag: "--node-external-ip") } ?? []
  }

  public func options() throws -> PathOptions {
    var options = PathOptions()
    guard let mode = PathOptions.Mode(rawValue: podNetwork ?? "auto") else {
      throw UsageFailure("--pod-network must be auto, routes, vxlan or cni, not '\(podNetwork ?? "")'")
    }
    guard let port = UInt16(exactly: vxlanPort ?? Int(options.vxlanPort)), port > 0 else {
      throw UsageFailure("--vxlan-port must be a port from 1 to 65535")
    }
    guard (576...65_000).contains(podMtu ?? 576) else { throw UsageFailure("--pod-mtu must be from 576 to 65000") }
    (options.mode, options.vxlanPort, options.probes) = (mode, port, pathProbes ?? true)
    options.external = flannelExternalIp.map { $0 ? .asked : .never }
    return options
  }

  /// Reads one address, or one of each family.
  static func addresses(_ text: String, flag: String) throws -> [IPAddress] {
    let words = text.split(separator: ",", omittingEmptySubsequences: false)
    let addresses = words.compactMap { IPAddress($0) }.filter { $0.number != 0 }
    guard Set(addresses.map(\.isV6)).count == words.count else {
      throw UsageFailure("\(flag) must be an IP address, or one of each family separated by a comma, not '\(text)'")
    }
    return addresses
  }
}
