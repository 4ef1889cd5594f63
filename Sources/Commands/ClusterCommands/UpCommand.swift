import ArgumentParser
import Linux
import Machines
import OrchestratorCommands
import Supervisor

/// `martlet up`: everything that this machine runs of a cluster.
struct UpCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "up",
    abstract: "Run a cluster on this machine, or this machine's part of one: store, control plane and node.",
    discussion: """
      Starts the store, API server, scheduler, controllers, and a node with service proxy, DNS and Ingress, each in \
      its own process, and restarts any that exits. Ctrl-C stops everything; the data stays in --data-dir.

      Install as a service that starts at boot; its pods outlive restarts and upgrades:
        martlet up --service
      Add a machine: run this here, then run the printed command on the new machine. Three control-plane machines \
      survive the loss of one.
        martlet token create --print-join-command [--control-plane]
      Remove a machine, after 'kubectl drain':
        martlet leave             on that machine
        martlet remove NAME       on another machine, if NAME is dead
      Upgrade, machine by machine: install the new package, or replace the program and
        systemctl restart martlet
      Back up, and restore on a fresh machine:
        martlet snapshot save
        martlet snapshot restore FILE && martlet up
      Stop the pods too; uninstall completely:
        martlet down
        martlet down --purge
      """)

  @Option(help: "Directory of the cluster's data, logs, certificates and kubeconfig.")
  var dataDir = DataDirectory.local

  @Option(
    name: [.long, .customLong("node-ip")],
    help: "Address advertised to other machines, or one of each family (default: the last one, or the default route's)."
  )
  var advertiseAddress: String?

  @Option(help: "Pod range of a new cluster; one of each family for dual stack (default: 10.244.0.0/16 if free).")
  var clusterCidr: String?

  @Option(help: "Service range of a new cluster; one of each family for dual stack (default: 10.96.0.0/12 if free).")
  var serviceCidr: String?

  @Option(
    help: ArgumentHelp(
      "More names or addresses for the API server's certificate, separated by commas. May be repeated.",
      valueName: "host"))
  var tlsSan: [String] = []

  @Option(help: "Client ports of the store's members; each also uses the next port for peer traffic.")
  var storePorts = "2379,22379,32379"

  @Option(
    help: ArgumentHelp(
      "URLs of an external store, separated by commas; no local member is started.", valueName: "urls"))
  var storeEndpoints: String?

  @Option(
    help: """
      Port of the API server. With several, separated by commas, each gets an API server, a scheduler and a controller \
      process; one surviving set is enough.
      """)
  var apiPort = "6443"

  @Option(help: "Port of each node's kubelet API (logs, exec), on the node's address.")
  var nodePort = 10250

  @Option(help: "Number of nodes. All but the first run in network namespaces reachable only from this machine.")
  var nodes = 1

  @Option(help: "Name of the node (default: the machine's host name); several are called NAME-1, NAME-2, ...")
  var nodeName: String?

  @Flag(help: "Run no node: store and control plane only. Needs neither root nor crun.")
  var noNode = false

  @Flag(help: "Run no Ingress controller on this machine: ports 80 and 443 stay free.")
  var noIngress = false

  @Flag(help: "Route no Services on this machine: kube-proxy or a CNI plugin does.")
  var noProxy: Bool = false

  @Flag(help: "Enforce no network policies on this machine: a CNI plugin does.")
  var noNetworkPolicy: Bool = false

  @Flag(help: "Serve the metrics of store, scheduler, controllers and proxy on the advertised address.")
  var exposeMetrics: Bool = false

  @Flag(help: "Give the first node a network namespace too, so that it uses none of this machine's ports.")
  var isolateNetwork = false

  @Flag(help: "Keep pods, their routes, DNS and Ingress running after SIGTERM. The next start adopts them.")
  var keepPods = false

  @Flag(help: "Let every local user and hostNetwork pod read and write the whole store, Secrets included.")
  var openStore: Bool = false

  @Flag(help: "Run this command as the systemd service 'martlet', now and at boot.")
  var service = false

  @Option(help: "OCI image layout to import for the node before it starts. May be repeated.")
  var preloadImage: [String] = []

  @Option(
    help: ArgumentHelp(
      "Extra flag for all processes of one part: \(ClusterShape.parts.joined(separator: ", ")). May be repeated.",
      valueName: "part.flag=value"))
  var extraConfig: [String] = []

  /// What `martlet node --supervise` passes on to its agent.
  @Option(parsing: .unconditionalSingleValue, help: .hidden)
  var nodeArgument: [String] = []

  @OptionGroup var logFormat: LogFormatOption
  @OptionGroup(title: "Node") var node: RegistrationFlags
  @OptionGroup(title: "Network") var network: NodeNetworkFlags
  @OptionGroup(title: "DNS") var upstream: ResolverFlags
  @OptionGroup(title: "Joining a cluster") var join: JoinFlags
  @OptionGroup(title: "Snapshots") var snapshots: SnapshotScheduleFlags
  @OptionGroup(title: "Access (give these on one control-plane machine, for all)") var access: ClusterAccessFlags

  func run() async throws {
    JoinCredential.hideInThisProcess()
    let options = try UpOptions(self)
    if let name = options.nodeName, options.nodeCount > 0 { try NodeName.check(name, origin: "--node-name") }
    if service {
      return try await SystemService.install(arguments: Array(CommandLine.arguments.dropFirst()), join: options.join)
    }
    try Preflight.checkMachine(options)
    Readiness.keepNotificationsOwn()
    try await MachineSupervisor(options, signals: StopSignals()).run()
  }
}
