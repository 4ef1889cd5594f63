import ArgumentParser
import ClusterPlan
import Diagnostics
import Machines
import Supervisor

/// `martlet reinstate`: undoes a standing down.
struct ReinstateCommand: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "reinstate", abstract: "Let a machine that has stood down, or was taken for a copy, start again.",
    discussion: """
      Use it when the restore was a mistake, or when this machine is the original and its copy is off for good. Stop \
      the other side first: otherwise both serve, and the cluster is split. A service then starts by itself.

      On a server that rehearses a restore, this stops the rehearsal, and puts the machine's real store back.
      """)

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  func run() async throws {
    try DataDirectory.checkIsUnambiguous(dataDir)
    let directory: String = try DataDirectory.find(dataDir)
    if DisplacedStore(machine: directory) != nil { try await Teardown.stop(directory, disablesService: false) }
    guard try MachineRejoin(directory: directory).reinstate() else {
      return say("this machine has not stood down; nothing was changed")
    }
    say("reinstated; unless its service runs, start this machine: \(HistoryAdvice(directory: directory).command("up"))")
  }
}
