import ArgumentParser
import Machines

/// `martlet remove`: takes another machine out of the cluster.
struct RemoveCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "remove", abstract: "Remove another machine from the cluster: its store member and its Node.",
    discussion: """
      Run this on a control-plane machine to remove a dead machine. The dead machine's pods start elsewhere, except \
      those that need its local volumes. Removing a running control-plane machine stops it. On a terminal, the \
      command asks before it removes a machine that seems healthy and has not been drained.
      """)

  @Argument(help: "The name of the machine's node.")
  var name: String

  @OptionGroup var cluster: KubeconfigFlags

  @Flag(name: [.short, .long], help: "Don't ask for confirmation.")
  var yes: Bool = false

  func run() async throws {
    let (directory, path) = try cluster.findAdministrator()
    try DataDirectory.checkStoreRuns(directory)
    try await MachineRemoval(directory: directory).remove(name, by: TokenCommand.connect(path).0) { warning in
      if !yes { try Confirmation.ask { [warning] } }
    }
  }
}
