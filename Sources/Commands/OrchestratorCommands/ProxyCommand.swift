import ArgumentParser
import Linux
import Logging
import Machines
import Netfilter
import Primitives
import ServiceProxy

#if canImport(Glibc)
  import Glibc
#endif

/// `martlet proxy`: routes Service traffic to the Services' pods.
struct ProxyCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "proxy",
    abstract: "Route Services on this node, and enforce network policies.",
    discussion: """
      In nftables mode the proxy keeps the nftables tables named 'martlet' in sync with the cluster's Services; each \
      change is one transaction, and established connections are unaffected. While a network policy isolates a pod of \
      this node, the proxy also keeps tables named 'martlet-policy'. This mode needs root and nft (apt-get install \
      nftables).

      In userspace mode the proxy forwards TCP and UDP traffic itself. It listens on the node ports, and on those \
      ClusterIPs that are addresses of this machine. This mode needs no privileges, but doesn't enforce network \
      policies.

        martlet proxy --kubeconfig node-a.kubeconfig --node-name a
      """)

  /// The mechanism that forwards Service traffic.
  enum Mode: String, ExpressibleByArgument, CaseIterable {
    case nftables, userspace
  }

  @OptionGroup var component: ComponentOptions
  @OptionGroup var metrics: MetricsOptions

  @Option(help: "Name of the node (default: the host name).")
  var nodeName: String?

  @Option(
    help: ArgumentHelp(
      "Pod CIDR of the cluster; for dual stack, an IPv4 and an IPv6 CIDR, separated by a comma. Traffic from "
        + "pods to other addresses is masqueraded."))
  var clusterCidr: String?

  @Option(
    help: "How to route Services (default: nftables, or userspace if the process lacks the privileges for nftables).")
  var proxyMode: Mode?

  @Option(help: "Whether NodePort and LoadBalancer Services also answer at 127.0.0.1.")
  var localhostNodeports = true

  @Option(help: "Ports of this machine that no Service may use, such as 22,4789/UDP.")
  var reservedPorts = ""

  @Option(
    help: ArgumentHelp(
      "Address and port for /healthz and /livez; empty for none (default: 0.0.0.0:10256, or [::]:10256 with IPv6).",
      valueName: "address"))
  var healthzBindAddress: String?

  @Option(help: "Whether to route Services. Set to false if kube-proxy or a CNI plugin routes them.")
  var services: Bool = true

  @Option(help: "Whether to enforce network policies. Set to false if a CNI plugin enforces them.")
  var networkPolicy: Bool = true

  @Flag(help: "Remove the nftables rules on exit. By default they stay, and Services keep working.")
  var removeRulesOnExit = false

  @Flag(help: "Remove the nftables rules and exit.")
  var cleanup = false

  func checkedValues() throws -> (pods: [CIDR], reserved: Set<String>, healthPort: ProxyHealthPort?) {
    guard let pods = clusterCidr.map(CIDR.networks) ?? [] else {
      throw UsageFailure(
        "--cluster-cidr must be a network such as 10.244.0.0/16, or one of each family with a comma between them, "
          + "not '\(clusterCidr ?? "")'")
    }
    if let proxyMode { try check(proxyMode) }
    let healthPort = try ProxyHealthPort(healthzBindAddress ?? (pods.contains(where: \.isV6) ? "::" : "0.0.0.0"))
    return (pods, try PortList.parse(reservedPorts, flag: "--reserved-ports"), healthPort)
  }

  private func check(_ mode: Mode) throws {
    guard mode == .userspace, !localhostNodeports else { return }
    throw UsageFailure("--localhost-nodeports=false needs nftables: in userspace, node ports listen on all addresses")
  }

  func run() async throws {
    noteStart()
    let (pods, reserved, healthPort) = try checkedValues()
    if cleanup {
      try Self.requireNftables()
      do { return try await NftablesRules.removeAll() } catch {
        throw StartFailure(cause: error)
      }
    }
    guard !pods.contains(where: \.isV6) || IPFamily.kernelHasV6 else {
      throw StartFailure("--cluster-cidr has an IPv6 network, but this kernel was built or booted without IPv6")
    }
    let mode: Mode
    if let proxyMode {
      mode = proxyMode
    } else {
      mode = geteuid() == 0 && (NftCommand.path == nil || !NftMonitor.isForbidden) ? .nftables : .userspace
    }
    if mode == .nftables { try Self.requireNftables() }
    try check(mode)
    let (client, log) = try component.connect(as: "proxy")
    var settings = ServiceRouter.Settings(nodeName: try nodeName?.lowercased() ?? NodeName.ofThisMachine())
    settings.removesRulesOnExit = removeRulesOnExit
    settings.servesLoopback = localhostNodeports
    settings.reservedPorts = reserved
    let healthChecks = HealthCheckPorts(log: log)
    settings.healthChecksChanged = { healthChecks.update($0) }
    settings.rulesWritten = {
      // The kernel has these settings only once the rules have loaded its conntrack module.
      if mode == .nftables { ConntrackSettings.apply(log: log) }
      MetricsPort.markReady()
    }
    let keeper: any RuleKeeper
    switch mode {
    case .nftables:
      keeper = NftablesRules(NftScript.Network(pods: pods, servesLoopback: localhostNodeports), log: log)
    case .userspace:
      if proxyMode == nil {
        log.warning(
          "no privilege for nftables: the userspace proxy serves only node ports and this machine's addresses")
      }
      keeper = UserspaceProxy(openFiles: OpenFiles.raiseLimit(), log: log)
    }
    let router = ServiceRouter(settings, client: client, keeper: keeper, log: log)
    healthChecks.attach(to: router)
    let enforcer = PolicyEnforcer(nodeName: settings.nodeName, hasNftables: mode == .nftables, client: client, log: log)
    if !networkPolicy {
      await enforcer.removeRules()
      log.notice("network policies are left to another program")
    }
    if !services {
      if mode == .nftables { try await NftablesRules.removeServices() }
      log.notice("Services are left to another program")
      MetricsPort.markReady()
    }
    Task { [place = metrics.place(usualPort: 10_249) ?? "127.0.0.1:10249"] in
      await MetricsPort.serve(place, of: "kube-proxy", pages: ["/proxyMode": mode.rawValue], log: log)
    }
    await component.runUntilStopped { [removeRulesOnExit, services, networkPolicy] in
      await withTaskGroup(of: Void.self) { group in
        if networkPolicy { group.addTask { await enforcer.run(removesRulesOnExit: removeRulesOnExit) } }
        // If another proxy routes Services, leave the health port to that proxy too.
        guard services else {
          while (try? await Task.sleep(for: .seconds(3_600))) != nil {}
          return
        }
        group.addTask { await router.run() }
        group.addTask { await healthPort?.serve(log: log) { router.health } }
      }
    }
  }

  private static func requireNftables() throws {
    guard geteuid() == 0 else {
      throw StartFailure("routing services by nftables needs root: start this as root (or with sudo)")
    }
    guard NftCommand.path != nil else {
      throw StartFailure("nft is not installed: apt-get install nftables")
    }
  }
}
