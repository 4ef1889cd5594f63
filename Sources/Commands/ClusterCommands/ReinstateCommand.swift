import ArgumentParser
import ClusterPlan
import Diagnostics
import Machines
import Supervisor

/// `martlet reinstate`: undoes a standing down.
struct ReinstateCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "reinstate", abstract: "Let a machine that has stood down, or was taken for a copy, start again.",
    discussion: """
      Use it when the restore was a mistake, or when this machine is the original and its copy is off for good. Stop \
      the other side first: otherwise both serve, and the cluster is split. A service then starts by itself.
      """)

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  func run() throws {
    let directory: String = try DataDirectory.find(dataDir)
    guard try MachineRejoin(directory: directory).reinstate() else {
      return say("this machine has not stood down; nothing was changed")
    }
    say("reinstated; unless its service runs, start this machine: \(HistoryAdvice(directory: directory).command("up"))")
  }
}
