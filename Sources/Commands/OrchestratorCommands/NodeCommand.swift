import ArgumentParser
import ClusterHealth
import Containers
import Diagnostics
import HTTPServer
import Images
import Linux
import Machines
import NodeAgent
import Primitives
import Supervisor

#if canImport(Glibc)
  import Glibc
#endif

/// `martlet node`: the agent of one machine.
struct NodeCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "node",
    abstract: "Run the node agent, which registers this machine as a node and runs the node's pods.",
    discussion: """
      Pods run as Linux containers through crun, and keep running while the agent is restarted. Needs root and crun \
      (apt-get install crun). Images are pulled from registries, or imported with 'martlet image import'.

        martlet node --kubeconfig node-a.kubeconfig --node-name a \\
          --data-dir /var/lib/martlet/node --client-ca-file ca.crt \\
          --tls-cert-file node-a.crt --tls-private-key-file node-a.key

      To join a running cluster, use the command that 'martlet token create --print-join-command' prints. The node \
      then gets its certificates from the cluster and keeps them in DATA-DIR/pki:

        martlet node --join https://10.0.0.1:6443 --token abcdef.0123456789abcdef \\
          --ca-cert-hash sha256:... --supervise

      With --supervise, the command acts as 'martlet up --join': the service proxy, DNS and Ingress run beside the \
      agent, and are restarted if they exit. The flags of 'martlet up' are then accepted too, such as --service, \
      --expose-metrics and --no-ingress.
      """)

  @OptionGroup var component: ComponentOptions

  @Option(help: "Name of the node (default: the host name).")
  var nodeName: String?

  @Option(help: "Directory for pods, their logs, and images.")
  var dataDir = "martlet-node"

  @Option(help: "Port of the kubelet API (logs, exec), which the API server connects to; 0 picks a free port.")
  var port = 10250

  @Option(
    name: [.long, .customLong("node-ip")],
    help: ArgumentHelp(
      "Address of the node; for dual stack, one IPv4 and one IPv6 address (default: the address of the "
        + "interface with the default route, or 127.0.0.1)."))
  var address: String?

  @Option(help: "Serving certificate (PEM), followed by any intermediate CAs.")
  var tlsCertFile: String?

  @Option(help: "Private key (PEM) for --tls-cert-file.")
  var tlsPrivateKeyFile: String?

  @Option(help: "CA bundle (PEM) that verifies client certificates.")
  var clientCaFile: String?

  @Option(help: "URL of the API server of a cluster to join, instead of a kubeconfig and certificates.")
  var join: String?

  @Option(help: "Bootstrap token for --join (default: $MARTLET_TOKEN); not needed any more once the node has joined.")
  var token: String?

  @Option(help: ArgumentHelp("File that holds the token, in place of --token.", valueName: "file"))
  var tokenFile: String?

  @Option(help: "Hash of the cluster's CA certificate for --join: sha256: and 64 hexadecimal digits.")
  var caCertHash: String?

  @Flag(help: "With --join: request a serving certificate for this node's name and address; approve its CSR by hand.")
  var rotateServerCertificates = false

  @Option(help: "Directory of the image store (default: DATA-DIR/images).")
  var imageDir: String?

  @OptionGroup var registries: RegistryFlags

  @Option(help: "Disk usage in percent at which the removal of unused images starts.")
  var imageGcHighThreshold = 85

  @Option(help: "Disk usage in percent at which image garbage collection stops.")
  var imageGcLowThreshold = 80

  @Option(help: "Minimum time for which an image is kept after its last use, unless an eviction threshold is met.")
  var minimumImageTtlDuration = "2m"

  @Option(help: "Pod CIDR of this node (default: allocated by the cluster's controllers).")
  var podCidr: String?

  @Option(help: "Service CIDR that 'martlet proxy' on this node serves.")
  var serviceCidr = "10.96.0.0/12"

  @Option(help: "DNS server address for pods (default: this agent's built-in cluster DNS).")
  var clusterDns: String?

  @Option(help: "DNS domain of the cluster.")
  var clusterDomain = "cluster.local"

  @Option(help: "Name of the bridge that connects the pods.")
  var bridge = "martlet0"

  @Option(
    help: ArgumentHelp(
      "Whether a pod that a network policy selects starts only after 'martlet proxy' has written its rules (default: "
        + "if that proxy has rules on this machine, and no CNI plugins connect the pods).", valueName: "bool"))
  var waitForNetworkPolicy: Bool?

  @Option(help: "Parent cgroup of all pods.")
  var cgroupRoot = "/martlet"

  @Option(help: "Duration of the node's Lease in seconds. The agent renews the Lease after a quarter of this time.")
  var nodeLeaseDurationSeconds = 40

  @Option(help: "How often the node's status is checked.")
  var nodeStatusUpdateFrequency = "10s"

  @Option(help: "How often pod resource usage is sampled, for kubectl top.")
  var housekeepingInterval = "10s"

  @Option(help: "A manifest of a static pod, or a directory of them.")
  var podManifestPath: String?

  @Option(help: "How often static pod manifests are reread, even if the kernel reports no change.")
  var fileCheckFrequency = "20s"

  @Option(
    help: ArgumentHelp(
      "Unsafe sysctls that pods may set, separated by commas; patterns such as net.* are allowed.",
      valueName: "names"))
  var allowedUnsafeSysctls = ""

  @OptionGroup var containers: ContainerFlags
  @OptionGroup var node: RegistrationFlags
  @OptionGroup var network: NodeNetworkFlags
  @OptionGroup var upstream: ResolverFlags
  @OptionGroup var eviction: EvictionOptions
  @OptionGroup var tlsFlags: TLSFlags

  @OptionGroup var shutdown: NodeShutdownOptions

  /// Checks the flags that belong to no group.
  func checkedValues() throws -> (services: [CIDR], statusInterval: Duration, sysctls: SysctlAllowlist) {
    guard (0...65_535).contains(port) else { throw UsageFailure("--port \(port) is not a valid port") }
    if let podCidr, CIDR.networks(podCidr)?.contains(where: { $0.size < 8 }) ?? true {
      throw UsageFailure(
        "--pod-cidr must be a network of at least 8 addresses such as 10.244.0.0/24, "
          + "not '\(podCidr)'")
    }
    guard let services = CIDR.networks(serviceCidr) else {
      throw UsageFailure(
        "--service-cidr must be a network such as 10.96.0.0/12, not '\(serviceCidr)'")
    }
    guard (1...15).contains(bridge.utf8.count), !bridge.contains("/") else {
      throw UsageFailure("--bridge must have 1 to 15 characters, not '\(bridge)'")
    }
    guard cgroupRoot.hasPrefix("/"), cgroupRoot.count > 1, !cgroupRoot.contains("..") else {
      throw UsageFailure("--cgroup-root must be a path such as /martlet, not '\(cgroupRoot)'")
    }
    // The API server would refuse the status of every pod for its `hostIP`.
    if let first: String = address?.commaSeparated.first, !IPAddress.isValid(first) {
      throw UsageFailure("--node-ip must be an IP address, not '\(first)'")
    }
    if let address, address.contains(",") { _ = try NodeNetworkFlags.addresses(address, flag: "--node-ip") }
    if join != nil, clientCaFile != nil {
      throw UsageFailure("--client-ca-file can't be used with --join: the node trusts the CA of the cluster it joins")
    }
    if try node.runtimeSocket() != nil, network.cniConfDir ?? network.cniBinDir ?? network.cniTimeout != nil {
      throw UsageFailure(
        "--cni-conf-dir, --cni-bin-dir and --cni-timeout are for the embedded runtime: containerd has its own settings")
    }
    if let clusterDns, !IPAddress.isValid(clusterDns) {
      throw UsageFailure("--cluster-dns must be an address, not '\(clusterDns)'")
    }
    guard (1...3_600).contains(nodeLeaseDurationSeconds) else {
      throw UsageFailure("--node-lease-duration-seconds must be a number from 1 to 3600")
    }
    let statusInterval = try NodeMonitoringFlags.duration(
      nodeStatusUpdateFrequency, "--node-status-update-frequency")
    guard (0...100).contains(imageGcLowThreshold), (imageGcLowThreshold...100).contains(imageGcHighThreshold) else {
      throw UsageFailure(
        "--image-gc-low-threshold and --image-gc-high-threshold must be percentages, with low not above high")
    }
    let sysctls: SysctlAllowlist
    do {
      sysctls = try SysctlAllowlist(
        unsafe: allowedUnsafeSysctls.split(separator: ",").map(String.init))
    } catch {
      throw UsageFailure("--allowed-unsafe-sysctls", cause: error)
    }
    return (services, statusInterval, sysctls)
  }

  func run() async throws {
    noteStart()
    JoinCredential.hideInThisProcess()
    // Containers of any user must be able to enter their roots and volumes. Private files have explicit modes.
    umask(0o022)
    try tlsFlags.apply()
    let (services, statusInterval, sysctls) = try checkedValues()
    let periods: (restart: Duration, cpu: Duration) = try containers.periods()
    let evictionPolicy = try eviction.policy()
    let directory = NodeFiles.absolute(dataDir)
    try FirstStart.check(nodeFolder: directory, hasImages: imageDir == nil && !shutdown.cleanup)
    if shutdown.cleanup { return try await cleanUp(directory) }
    let (registration, resolver) = (try node.registration(eviction: evictionPolicy), try upstream.resolver())
    let limits = try registration.reservation.limits(directory: directory)
    let runtimeSocket = try node.runtimeSocket()
    OOMScore.agent.apply()
    let (pathOptions, externalAddresses) = (try network.options(), try network.externalAddresses())
    let cni = try network.cni()
    let name = try nodeName?.lowercased() ?? NodeName.ofThisMachine()
    try NodeName.check(name, origin: "--node-name")
    let credentials = try await credentials(name: name, directory: directory)
    let tls = try credentials.tls()
    try checkKeyPair(certificate: credentials.certificate, key: credentials.key)
    let (client, log) = try component.connect(as: "node", kubeconfig: credentials.kubeconfig)

    var images = ImageStore(root: imageDir.map(NodeFiles.absolute) ?? directory + "/images")
    images.evictionThreshold = { [root = images.root] in
      evictionPolicy.imageThreshold(capacity: $0, isNodeDisk: Disk.isOneFileSystem(directory, root))
    }
    var runtimeSettings = CrunRuntime.Settings(
      root: directory + "/runtime", images: images,
      shimCommand: [NodeFiles.ownExecutable, "shim"])
    runtimeSettings.registries = try registries.settings(
      directory: directory, direct: services.map(\.description) + [".svc", clusterDomain], log: log)
    let reader = ImageStoreReader(
      name: name, directory: directory,
      kubeconfig: (credentials.kubeconfig ?? component.kubeconfig).map(NodeFiles.absolute))
    let presence = reader.register(with: images, logger: log)
    defer { withExtendedLifetime(presence) {} }
    let assignedPodCIDR =
      podCidr == nil && cni == nil
      ? AssignedPodCIDR(nodeName: name, registration: registration, directory: directory, client: client, logger: log)
      : nil
    let podCIDRs = try await obtainPodCIDRs(assignedPodCIDR)
    if let mtu = network.podMtu, mtu < 1_280, podCIDRs.contains(where: \.isV6) {
      throw UsageFailure("--pod-mtu must be at least 1280 for IPv6")
    }
    if cni == nil {
      (runtimeSettings.podCIDR, runtimeSettings.secondPodCIDR) = (podCIDRs.first, podCIDRs.dropFirst().first)
    }
    runtimeSettings.cni = cni
    runtimeSettings.serviceBlocks = services
    runtimeSettings.bridge = bridge
    runtimeSettings.nodeAddress = IPAddress(nodeAddress)
    runtimeSettings.cgroupParent = cgroupRoot
    runtimeSettings.limits = limits
    runtimeSettings.logRotation = try node.logRotation()
    runtimeSettings.cpuPeriod = Int64((periods.cpu / .microseconds(1)).rounded())
    var settings = Agent.Settings(
      nodeName: name, directory: directory,
      address: nodeAddress, port: port, tls: tls)
    settings.longestRestartDelay = periods.restart
    settings.hasSeccompDefault = containers.seccompDefault
    settings.verifiesPullCredentials = containers.imagePullCredentialsVerificationPolicy != .never
    settings.rootDirectory = try KubeletDirectory(claiming: node.rootDirectory(), dataDirectory: directory, logger: log)
    settings.kubeletStandIn = KubeletStandIn(for: settings.rootDirectory)
    runtimeSettings.registries.credentialDirectory = settings.kubeletDirectory
    settings.currentTLS = { try? credentials.tls() }
    settings.tlsFiles = [credentials.certificate, credentials.key, credentials.authority]
    settings.secondAddress = secondAddress(podCIDRs: cni == nil ? podCIDRs : services)
    settings.podCIDRs = podCIDRs
    (settings.pathOptions, settings.externalAddresses, settings.podMTU) = (
      pathOptions, externalAddresses, network.podMtu
    )
    settings.assignedPodCIDR = assignedPodCIDR
    settings.policyEnforcement =
      waitForNetworkPolicy.map { $0 ? .always : .never } ?? (cni == nil ? .ifProxyRuns : .never)
    settings.stopsPodsOnExit = shutdown.stopPodsOnExit
    settings.shutdownGrace = try shutdown.grace()
    settings.leaseSeconds = nodeLeaseDurationSeconds
    settings.machineName = MachineMark.ofThisProcess
    settings.imageGarbageCollection.highThreshold = Int64(imageGcHighThreshold)
    settings.imageGarbageCollection.lowThreshold = Int64(imageGcLowThreshold)
    settings.imageGarbageCollection.minimumAge = try NodeMonitoringFlags.duration(
      minimumImageTtlDuration, "--minimum-image-ttl-duration")
    settings.eviction = evictionPolicy
    settings.sysctls = sysctls
    (settings.registration, settings.resolver) = (registration, resolver)
    settings.clusterDNS = clusterDns
    settings.clusterDomain = clusterDomain.lowercased()
    settings.statusInterval = statusInterval
    settings.manifestPath = podManifestPath.map(NodeFiles.absolute)
    settings.manifestInterval = try NodeMonitoringFlags.duration(
      fileCheckFrequency, "--file-check-frequency")
    settings.samplingInterval = try NodeMonitoringFlags.duration(
      housekeepingInterval, "--housekeeping-interval")
    let agent: Agent
    do {
      let runtime = try await RuntimeChoice.make(
        socket: runtimeSocket, runtimeSettings, agent: settings, client: client, logger: log)
      agent = Agent(settings, client: client, runtime: runtime, logger: log)
    } catch {
      throw StartFailure(cause: error)
    }
    TerminationSignal.install()
    do {
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { try await agent.run() }
        if let join = credentials.join { group.addTask { await join.keepRenewed() } }
        if let join = credentials.join { group.addTask { await join.keepAddressCertified() } }
        if let join = credentials.join {
          group.addTask { await join.followRotations(by: client) { await agent.renewTokens() } }
        }
        group.addTask { [shutdown] in
          await TerminationSignal.wait()
          if Task.isCancelled { return }
          let isMachineShutdown = MachineShutdown.isUnderway
          guard isMachineShutdown || shutdown.stopPodsOnExit else { return }
          await agent.shutDownPods(grace: try shutdown.grace(isMachineShutdown: isMachineShutdown))
        }
        try await group.next()
        group.cancelAll()
        // The agent still ends its pods, if it is to.
        try await group.waitForAll()
      }
    } catch {
      throw StartFailure(cause: error)
    }
  }

  private var nodeAddress: String { address?.commaSeparated.first ?? Machine.address() ?? "127.0.0.1" }

  /// The one that is given; else, where pods have the other family, the oldest such address of the node's interface.
  private func secondAddress(podCIDRs: [CIDR]) -> String? {
    if let given = address?.commaSeparated.dropFirst().first { return given }
    let all = LocalAddresses.all()
    guard let first = all.first(where: { $0.address == IPAddress(nodeAddress) }),
      podCIDRs.contains(where: { $0.isV6 != first.address.isV6 })
    else { return nil }
    // The kernel lists IPv6 addresses newest first, and so the temporary ones before the stable one.
    let others = all.filter { $0.interface == first.interface && $0.address.isV6 != first.address.isV6 }
    return (first.address.isV6 ? others.first : others.last)?.address.description
  }

  private func cleanUp(_ directory: String) async throws {
    var settings = CrunRuntime.Settings(
      root: directory + "/runtime", images: ImageStore(root: imageDir.map(NodeFiles.absolute) ?? directory + "/images"),
      shimCommand: [NodeFiles.ownExecutable, "shim"])
    settings.bridge = bridge
    settings.cgroupParent = cgroupRoot
    try await shutdown.cleanUp(directory: directory, settings, logger: try component.logger(for: "node"))
  }

  /// The pod CIDR of `--pod-cidr`, or the one that the controllers assign.
  private func obtainPodCIDRs(_ assigned: AssignedPodCIDR?) async throws -> [CIDR] {
    guard let assigned else { return podCidr.flatMap(CIDR.networks) ?? [] }
    // Nothing runs yet that had to be stopped: until there is a block, a signal simply ends the process.
    do {
      return try await assigned.obtain()
    } catch {
      throw StartFailure("cannot get a pod CIDR", cause: error)
    }
  }

  private struct Files {
    var kubeconfig: String?
    var certificate: String
    var key: String
    var authority: String
    /// Who renews them; nil for files that were given.
    var join: NodeJoin?

    func tls() throws -> TLSSettings {
      func read(_ path: String, _ flag: String) throws -> String { try readPEMFile(path, flag: flag) }
      return TLSSettings(
        certificateChain: try read(certificate, "--tls-cert-file"),
        privateKey: try read(key, "--tls-private-key-file"),
        clientRoots: try read(authority, "--client-ca-file"), clientCertificates: .optional)
    }
  }

  /// The files that were given, or those that joining gets.
  private func credentials(name: String, directory: String) async throws -> Files {
    guard let join else {
      if rotateServerCertificates { throw UsageFailure("--rotate-server-certificates needs --join") }
      guard let certificate = tlsCertFile, let key = tlsPrivateKeyFile, let authority = clientCaFile
      else {
        throw UsageFailure(
          "--tls-cert-file, --tls-private-key-file and --client-ca-file are needed, or --join")
      }
      return Files(certificate: certificate, key: key, authority: authority)
    }
    guard join.hasPrefix("https://"), !join.dropFirst("https://".count).contains("/") else {
      throw UsageFailure("--join must be a URL such as https://10.0.0.1:6443, not '\(join)'")
    }
    if let caCertHash {
      let digits = caCertHash.lowercased().dropFirst("sha256:".count)
      guard caCertHash.hasPrefix("sha256:"), digits.utf8.count == 64, digits.allSatisfy(\.isHexDigit)
      else { throw UsageFailure("--ca-cert-hash must be sha256: and 64 hexadecimal digits") }
    }
    // The token's file may be deleted once the node has joined.
    let isFileGone = access(directory + "/node.kubeconfig", F_OK) == 0 && access(tokenFile ?? "", R_OK) != 0
    let token = try JoinCredential.token.value(given: token, file: isFileGone ? nil : tokenFile)
    do {
      var join = NodeJoin(
        server: join, token: token, authorityHash: caCertHash, nodeName: name, directory: directory,
        logger: try component.logger(for: "node"))
      if let file = component.serverFile.map(ServerFile.init(path:)) { join.servers = { file.servers } }
      join.address = nodeAddress
      join.externalAddresses = try network.externalAddresses().map(\.description)
      join.rotatesServerCertificates = rotateServerCertificates
      let given = try await join.run()
      return Files(
        kubeconfig: given.kubeconfig, certificate: given.servingCertificate, key: given.servingKey,
        authority: given.authority, join: join)
    } catch let failure as UsageFailure {
      throw failure
    } catch {
      throw StartFailure("cannot join the cluster", cause: error)
    }
  }

}

/// `martlet shim`: what a pod's sandbox is. Started by the agent, never by hand.
struct ShimCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "shim", abstract: "Look after one pod's sandbox and containers (started by the node agent).",
    shouldDisplay: false)

  @Flag(help: "Clean up after a dead shim.")
  var cleanUp = false

  @Flag(help: "Act as containerd's CNI plug-in; the argument is a network namespace.")
  var connect = false

  @Argument(help: "The sandbox's directory.")
  var directory: String

  func run() throws {
    if connect { throw ExitCode(BridgePlugin.run(namespace: directory)) }
    let code = cleanUp ? Shim.cleanUp(directory: directory) : Shim.run(directory: directory)
    throw ExitCode(code)
  }
}
