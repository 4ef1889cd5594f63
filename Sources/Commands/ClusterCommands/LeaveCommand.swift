import ArgumentParser
import ClusterPlan
import Machines
import Primitives
import Supervisor

/// `martlet leave`: takes this machine out of its cluster.
struct LeaveCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "leave", abstract: "Remove this machine from its cluster, and stop everything on it.",
    discussion: """
      First move the machine's pods away with: kubectl drain NAME --ignore-daemonsets. The machine's store member, \
      node, keys and certificates are deleted; its volumes, images and snapshots are kept. The machine can then join a \
      cluster again. A worker's certificate is revoked. Copies of a control-plane machine's keys stay valid until \
      'martlet certificate rotate-ca'.
      """)

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  @Flag(
    help: ArgumentHelp(
      "Only move this machine's store and keys aside, without contacting the cluster. Use this on a cloned "
        + "machine, or if the cluster no longer exists."))
  var local: Bool = false

  func run() async throws {
    try DataDirectory.checkIsUnambiguous(dataDir)
    let directory = try DataDirectory.find(dataDir)
    // The cluster of a machine that has stood down can't confirm anything.
    if local || (try? HistoryPlan(directory: directory))?.record.replacedBy != nil {
      try await Teardown.stop(directory, disablesService: true)
      return try MachineRemoval.leaveLocally(directory)
    }
    guard DisplacedStore(machine: directory) == nil else {
      let rejoin: String = HistoryAdvice(directory: directory).command("rejoin")
      throw StartFailure("this server of the real cluster runs a rehearsal; end that first with \(rejoin)")
    }
    let leaders: LocalLeaders = LocalLeaders(directory: directory)
    try await MachineRemoval(directory: directory).leave(
      stop: { try await Teardown.stop(directory, disablesService: true) }, handOver: leaders.releaseLeases)
  }
}
