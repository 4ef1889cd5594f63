import ArgumentParser
import ClusterPlan
import Diagnostics
import KubeClient
import Machines
import Primitives
import Supervisor

/// `martlet rejoin`: brings a machine back to its cluster after a restore or a change of addresses.
struct RejoinCommand: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "rejoin",
    abstract: "Reconnect this machine to its cluster after a restore, or after the cluster's addresses changed.",
    discussion: """
      The machine keeps its node name, flags, volumes and trash, and needs no token. If the machine has store data \
      from before the restore, that data is moved to DATA-DIR/\(OwnFiles.asidePrefix)TIME. The command then restarts \
      the systemd service. If there is no service, it runs 'martlet up' in the foreground, with the flags of the last \
      start.

        martlet rejoin
        martlet rejoin --server https://10.0.0.1:6443
      """)

  static let newMachineAdvice: String =
    "A new machine needs a join command instead: get one from 'martlet token create --print-join-command'"

  @Option(
    help: ArgumentHelp(
      "API server of another control-plane machine (default: the machine on which the cluster was restored, if "
        + "this machine knows its address).",
      valueName: "url"))
  var server: String?

  @Flag(help: "Only prepare the machine; its next 'martlet up' does the rest.")
  var noStart: Bool = false

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  func run() async throws {
    let given: Kubeconfig.Server? = server.flatMap { Kubeconfig.Server(url: $0) }
    if let server, given == nil {
      throw UsageFailure("--server must be a URL such as https://10.0.0.1:6443, not '\(server)'")
    }
    try DataDirectory.checkIsUnambiguous(dataDir)
    let directory: String
    do { directory = try DataDirectory.find(dataDir) } catch {
      throw StartFailure("\(error). \(Self.newMachineAdvice)").caused(by: error)
    }
    let rejoin: MachineRejoin = MachineRejoin(directory: directory)
    let plan: RejoinPlan = try await rejoin.plan(server: given)
    switch plan {
    case .stay:
      say("this machine knows of no restore that it has missed, so it keeps its data")
      if try DataDirectory.isRunning(directory) { return }
    case .follow(let target), .join(let target): say("rejoining the cluster at \(target.machine)")
    case .findPeer(let url): say("keeping this machine's store, and looking for its other members through \(url)")
    }
    try await Teardown.stop(directory, disablesService: false, keepsPods: !rejoin.changesHistory(plan))
    if case .join(let target) = plan { try await RejoinedRemovals(directory: directory).carry(to: target) }
    try rejoin.apply(plan)
    Preflight.unlock()
    let last: LastStart? = LastStart.read(in: directory)
    if !noStart, last?.isService ?? SystemService.isInstalled(for: directory) {
      return try await SystemService.restart()
    }
    guard !noStart, let last else {
      return say("now start this machine with its usual flags: \(HistoryAdvice(directory: directory).command("up"))")
    }
    try last.execute(in: directory)
  }
}
