import ArgumentParser
import Controllers
import Diagnostics
import KubeAPI
import KubeClient
import Linux
import Logging
import Machines
import Manifests
import Primitives
import Scheduler
import Supervisor

#if canImport(Glibc)
  import Glibc
#endif

/// `martlet scheduler`: gives pods their nodes.
struct SchedulerCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "scheduler",
    abstract: "Run the scheduler, which assigns pods to nodes.",
    discussion: """
      You can run several instances. Only the one that holds the Lease kube-system/kube-scheduler is active.

        martlet scheduler --kubeconfig martlet-data/scheduler.kubeconfig
      """)

  @OptionGroup var component: ComponentOptions
  @OptionGroup var emulation: EmulationFlags
  @OptionGroup var election: ElectionOptions
  @OptionGroup var metrics: MetricsOptions
  @OptionGroup var port: SecurePortFlags

  func electionSettings() throws -> LeaderElection.Settings { try election.settings(PodScheduler.election) }

  func run() async throws {
    noteStart()
    let election = try electionSettings().supervised(as: "scheduler")
    let (client, log) = try component.connect(as: "scheduler", emulating: emulation.version())
    try await port.start("kube-scheduler", usual: 10_259, metrics: metrics, client: client, log: log)
    await component.runUntilStopped {
      await PodScheduler(
        client: client, identity: ComponentOptions.identity(in: election), election: election, log: log
      ).run()
    }
  }
}

/// `martlet controllers`: makes the cluster what its objects say.
struct ControllersCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "controllers",
    abstract:
      "Run the controllers for workloads, Service endpoints, nodes, namespaces and garbage collection.",
    discussion: """
      This command replaces kube-controller-manager, so it also handles volumes, device claims, autoscalers, quotas, \
      disruption budgets, service accounts and certificates.

      You can run several instances. Only the one that holds the Lease kube-system/kube-controller-manager is active.

        martlet controllers --kubeconfig martlet-data/controller-manager.kubeconfig
      """,
    aliases: ["controller-manager"])

  @OptionGroup var component: ComponentOptions
  @OptionGroup var emulation: EmulationFlags
  @OptionGroup var election: ElectionOptions
  @OptionGroup var metrics: MetricsOptions
  @OptionGroup var port: SecurePortFlags
  @OptionGroup var flags: ControllerFlags
  @OptionGroup var monitoring: NodeMonitoringFlags
  @OptionGroup var signing: SigningFlags
  @OptionGroup var podCIDRs: PodCIDRFlags
  @OptionGroup var loadBalancer: LoadBalancerFlags

  @Option(
    help: "Directory of manifests to apply and keep applied. This instance applies them even if it isn't the leader.")
  var manifestsDir: String?

  /// The Node of the machine that has the manifests. `martlet up` sets it.
  @Option(help: .hidden) var manifestsNode: String?

  @Option(
    help: ArgumentHelp(
      "Objects to create because add-ons expect them, separated by commas: kube-dns (a Service), local-path (a "
        + "StorageClass), or none."))
  var addOnObjects: String = "none"

  @Option(help: .init("How long nodes keep deleted local volumes (default: 72h).", valueName: "duration"))
  var volumeTrashRetention: String?

  func electionSettings() throws -> LeaderElection.Settings { try election.settings(ControllerManager.election) }

  /// Checks the flags that belong to no group.
  func checkedAddOns() throws -> [AddOnObject] {
    guard manifestsDir?.isEmpty != true else { throw UsageFailure("--manifests-dir is empty") }
    let addOnObjects = try addOnObjects.commaSeparated.filter { $0 != "none" }.map { name in
      if let object = AddOnObject(rawValue: name) { return object }
      throw UsageFailure("--add-on-objects takes kube-dns, local-path or none, not '\(name)'")
    }
    if let text = volumeTrashRetention, GoDuration.parseWithDays(text) == nil {
      throw UsageFailure("--volume-trash-retention must be a duration such as 7d, or 0, not '\(text)'")
    }
    return addOnObjects
  }

  func run() async throws {
    noteStart()
    let election = try electionSettings().supervised(as: "controllers")
    let monitoring = try monitoring.settings()
    let addOnObjects: [AddOnObject] = try checkedAddOns()
    let authority = try signing.authority()
    let podCIDRAllocators = try podCIDRs.allocators()
    let loadBalancer = try loadBalancer.settings()
    let (client, log) = try component.connect(as: "controllers", emulating: emulation.version())
    let certificates = try flags.rootCertificates(kubeconfig: component.kubeconfig)
    let accounts = ControllerAccounts { [component] in try component.configuration(component.kubeconfig ?? "") }
    try await port.start("kube-controller-manager", usual: 10_257, metrics: metrics, client: client, log: log)
    // Not only by the leader: the folder is this machine's own.
    let manifests = manifestsDir.map { directory in
      Task { await ManifestController(directory: directory, node: manifestsNode, client: client, log: log).run() }
    }
    defer { manifests?.cancel() }
    await component.runUntilStopped {
      var manager: ControllerManager = ControllerManager(
        client: client, identity: ComponentOptions.identity(in: election), election: election,
        rootCertificates: certificates, monitoring: monitoring, authority: authority,
        podCIDRAllocators: podCIDRAllocators, loadBalancer: loadBalancer, addOnObjects: addOnObjects,
        accounts: flags.useServiceAccountCredentials ? accounts : nil, log: log)
      manager.archiveRetention = volumeTrashRetention
      await manager.run()
    }
  }
}

/// How one of several replicas is chosen, by the flags of Kubernetes' components.
struct ElectionOptions: ParsableArguments {
  @Option(
    help: "Use leader election; set to false if only one instance runs.")
  var leaderElect = true

  @Option(help: "How long candidates wait after the leader's last renewal before taking over.")
  var leaderElectLeaseDuration = "15s"

  @Option(help: "How long the leader tries to renew its lease before it stops acting as leader.")
  var leaderElectRenewDeadline = "10s"

  @Option(help: "The time between two attempts to take or to renew the lease.")
  var leaderElectRetryPeriod = "2s"

  @Option(help: "Name of the Lease for leader election (default: kube-scheduler or kube-controller-manager).")
  var leaderElectResourceName: String?

  @Option(help: "Namespace of the Lease for leader election.")
  var leaderElectResourceNamespace = "kube-system"

  /// - Throws: `UsageFailure` for times that make no sense.
  func settings(
    _ standard: LeaderElection.Settings
  ) throws -> LeaderElection.Settings {
    func duration(_ text: String, _ flag: String) throws -> Duration {
      guard let duration = GoDuration.parse(text) else {
        throw UsageFailure("--\(flag) '\(text)' is not a duration such as 15s")
      }
      return duration
    }
    var settings = standard
    settings.isEnabled = leaderElect
    settings.leaseDuration = try duration(leaderElectLeaseDuration, "leader-elect-lease-duration")
    settings.renewDeadline = try duration(leaderElectRenewDeadline, "leader-elect-renew-deadline")
    settings.retryPeriod = try duration(leaderElectRetryPeriod, "leader-elect-retry-period")
    settings.name = leaderElectResourceName ?? standard.name
    settings.namespace = leaderElectResourceNamespace
    if leaderElect, let problem = settings.problem {
      throw UsageFailure("the flags --leader-elect-*: \(problem)")
    }
    return settings
  }

  /// Kubernetes' boolean flags stand alone or with a value behind `=`; the parser wants a value.
  static func normalise(_ arguments: [String]) -> [String] {
    let commands = ["scheduler", "controllers", "controller-manager", "apiserver"]
    guard commands.contains(arguments.first ?? "") else { return arguments }
    let booleans = [
      "--leader-elect", "--allocate-node-cidrs", "--load-balancer", "--audit-log-compress",
      "--encryption-provider-config-automatic-reload", "--service-account-extend-token-expiration",
      "--use-service-account-credentials", "--anonymous-auth", "--enable-bootstrap-token-auth", "--allow-privileged",
      "--disable-force-detach-on-timeout",
    ]
    return arguments.map { booleans.contains($0) ? $0 + "=true" : $0 }
  }
}

extension LeaderElection.Settings {
  /// With the link to the watchdog of `martlet up`, if this process has one.
  fileprivate func supervised(as part: String) -> Self {
    var settings: Self = self
    settings.watchdog = WatchdogSocket.link(of: part)
    return settings
  }
}

/// What every client of the API server takes.
struct ComponentOptions: ParsableArguments {
  @Option(help: "Kubeconfig file with the API server's address and this component's credentials.")
  var kubeconfig: String?

  @Option(
    help: ArgumentHelp(
      """
      API server to use instead of the one in the kubeconfig. If you give several, separated by commas or by repeating \
      the flag, the next one is tried when one fails.
      """, valueName: "url"))
  var server: [String] = []

  @Option(help: "File of additional API server URLs, one per line; reloaded when it changes.")
  var serverFile: String?

  @Option(help: "debug, info, warning, error or critical.")
  var logLevel = "info"

  @OptionGroup var logFormat: LogFormatOption

  /// The log of this process; asked for once.
  func logger(for name: String) throws -> Logger {
    guard let level = Logger.Level(rawValue: logLevel) else {
      throw UsageFailure(
        "--log-level must be debug, info, warning, error or critical, not '\(logLevel)'")
    }
    var log = Logger(label: name, factory: LogLines.standardError.handler)
    log.logLevel = level
    return log
  }

  func checkValues() throws { _ = (try logger(for: ""), try servers()) }

  /// - Parameter own: the kubeconfig where it isn't given by the flag.
  func connect(as name: String, kubeconfig own: String? = nil, emulating limit: KubernetesVersion? = nil) throws -> (
    APIClient, Logger
  ) {
    guard let path = own ?? kubeconfig else { throw UsageFailure("--kubeconfig is needed") }
    let log = try logger(for: name)
    let servers = try servers()
    do {
      let known = try configuration(path)
      let file = serverFile.map(ServerFile.init(path:))
      let client = try APIClient(known, userAgent: "martlet-\(name)", servedVersion: .ofProcess)
      // As long as the process.
      client.followServedVersion(atMost: limit ?? .newest)
      Task {
        guard let file else { return await client.follow(path, known: known, servers: servers, log: log) }
        await file.follow(client, kubeconfig: path, known: known, first: servers, log: log)
      }
      return (client, log)
    } catch {
      throw StartFailure(cause: error)
    }
  }

  /// A kubeconfig as it is now, with the servers that the flags name.
  func configuration(_ path: String) throws -> Kubeconfig {
    var configuration = try Kubeconfig(path: path)
    let servers = try servers()
    let all = serverFile.map { ServerFile(path: $0).servers(after: servers) } ?? servers
    if !all.isEmpty { configuration.servers = all }
    return configuration
  }

  private func servers() throws -> [Kubeconfig.Server] {
    try server.flatMap { $0.split(separator: ",") }.map { url in
      guard let server = Kubeconfig.Server(url: String(url)) else {
        throw UsageFailure(
          "--server must be an https URL without a path such as https://10.0.0.1:6443, not '\(url)'")
      }
      return server
    }
  }

  /// Runs `work`; cancels it when the process is asked to stop, and waits for its end.
  func runUntilStopped(_ work: @escaping @Sendable () async -> Void) async {
    TerminationSignal.install()
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await work() }
      group.addTask { await TerminationSignal.wait() }
      await group.next()
      group.cancelAll()
    }
  }

  /// This process among all that compete for a lease: host, process and moment.
  static func identity(in election: LeaderElection.Settings) -> String {
    let pid: Int = Int(getpid()) + (election.watchdog == nil ? 0 : SupervisedLease.pidOffset)
    var buffer = [CChar](repeating: 0, count: 256)
    gethostname(&buffer, buffer.count - 1)
    let host = String(
      decoding: buffer.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
    return "\(host)_\(pid)_\(time(nil))"
  }
}
