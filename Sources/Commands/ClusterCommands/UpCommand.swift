import ArgumentParser
import Diagnostics
import Linux
import Logging
import Machines
import OrchestratorCommands
import Primitives
import Supervisor

/// `martlet up`: everything that this machine runs of a cluster.
struct UpCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "up",
    abstract: "Run the store, the control plane and a node on this machine, as a new cluster or in an existing one.",
    discussion: """
      Starts the store, API server, scheduler, controllers, and a node with service proxy, DNS and Ingress, each in \
      its own process, and restarts any that exits. Ctrl-C stops everything; the data stays in --data-dir.

      Install Martlet as a service that starts at boot. Pods keep running while the service restarts or is upgraded:
        martlet up --service
      Add a machine: run this here, then run the printed command on the new machine. A cluster with three \
      control-plane machines survives the loss of one.
        martlet token create --print-join-command [--control-plane]
      Remove a machine, after 'kubectl drain':
        martlet leave             on that machine
        martlet remove NAME       on another machine, if NAME is dead
      Upgrade one machine at a time. Install the new package, or replace the program and restart the service:
        systemctl restart martlet
        martlet version raise     after the last machine, for a newer Kubernetes
      Back up, and restore on a fresh machine:
        martlet snapshot save
        martlet snapshot restore FILE && martlet up
        martlet snapshot restore --to-latest --dir SNAPSHOT-DIR && martlet up
        martlet rejoin            then on each other machine
      Stop Martlet and its pods; with --purge, also remove the service and all data:
        martlet down
        martlet down --purge
      """)

  @Option(
    help: ArgumentHelp(
      "YAML file whose keys are this command's flags. The command line overrides it.", valueName: "file"))
  var config: String?

  @OptionGroup var machine: MachineFlags

  @Option(
    help: ArgumentHelp(
      "With --service, which keeps the service's other flags: remove the flag NAME and all flags NAME-*, the PART.FLAG "
        + "of an --extra-config, or all. May be repeated.", valueName: "name"))
  var unsetFlag: [String] = []

  @Option(
    help: ArgumentHelp(
      "Extra flag for all processes of one part: \(ClusterShape.parts.joined(separator: ", ")). May be repeated.",
      valueName: "part.flag=value"))
  var extraConfig: [String] = []

  @Option(
    help: ArgumentHelp(
      "How long you can still go back to the previous release after the last machine was upgraded (default: 72h).",
      valueName: "duration"))
  var upgradeHold: String?

  @Option(
    help: ArgumentHelp("File mode of the administrator's kubeconfig, such as 0644 (default: 0600).", valueName: "mode"))
  var writeKubeconfigMode: String?

  /// What `martlet node --supervise` passes on to its agent.
  @Option(parsing: .unconditionalSingleValue, help: .hidden)
  var nodeArgument: [String] = []

  /// What the file of `--config` has that changes nothing.
  @Option(help: .hidden) var withoutEffect: [String] = []

  @OptionGroup var emulation: EmulationFlags
  @OptionGroup var logFormat: LogFormatOption
  @OptionGroup(title: "Node") var node: RegistrationFlags
  @OptionGroup(title: "Network") var network: NodeNetworkFlags
  @OptionGroup(title: "Cluster-wide (set on one control-plane machine)") var shared: SharedFlags
  @OptionGroup(title: "DNS") var upstream: ResolverFlags
  @OptionGroup(title: "Joining a cluster") var join: JoinFlags
  @OptionGroup(title: "Snapshots") var snapshots: SnapshotScheduleFlags
  @OptionGroup(title: "Access (cluster-wide; set on one control-plane machine)") var access: ClusterAccessFlags

  func run() async throws {
    JoinCredential.hideInThisProcess()
    let options: UpOptions
    do { options = try UpOptions(self) } catch {
      try UpConfigFile.blameKeys(for: Array(CommandLine.arguments.dropFirst()))
      throw error
    }
    if let name = options.nodeName, options.nodeCount > 0 { try NodeName.check(name, origin: "--node-name") }
    guard machine.service || unsetFlag.isEmpty else { throw UsageFailure("--unset-flag needs --service") }
    if machine.service {
      var arguments: [String] = ServiceFlags.withoutUnsetting(Array(CommandLine.arguments.dropFirst()))
      // The service reads the file at each start, but other commands look for its data directory in its arguments.
      if let config { arguments.insert(contentsOf: try UpConfigFile(path: config).arguments(of: "data-dir"), at: 1) }
      return try await SystemService.install(arguments: arguments, join: options.join)
    }
    for note in options.withoutEffect { say("warning: {note}", metadata: ["note": "\(note)"]) }
    try ServiceDisk.checkMount(of: options.directory)
    try snapshots.checkFiles()
    try Preflight.checkMachine(options)
    LastStart.note(in: options.directory)
    ServiceDisk.noteStart()
    Readiness.keepNotificationsOwn()
    try await MachineSupervisor(options, signals: StopSignals()).run()
  }
}
