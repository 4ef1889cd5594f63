import ArgumentParser
import Machines
import Supervisor

/// `martlet leave`: takes this machine out of its cluster.
struct LeaveCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "leave", abstract: "Remove this machine from its cluster, and stop everything on it.",
    discussion: """
      Move its pods first: kubectl drain NAME --ignore-daemonsets. The machine's store member, node, keys and \
      certificates are deleted; its volumes, images and snapshots are kept. The machine can then join a cluster again.
      """)

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  func run() async throws {
    let directory = try DataDirectory.find(dataDir)
    try await MachineRemoval(directory: directory).leave { try await Teardown.stop(directory, disablesService: true) }
  }
}
