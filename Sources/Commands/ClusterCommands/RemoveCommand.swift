import ArgumentParser
import Machines

/// `martlet remove`: takes another machine out of the cluster.
struct RemoveCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "remove", abstract: "Remove another machine from the cluster: its store member and its Node.",
    discussion: """
      Run this on a control-plane machine to remove a dead machine. The dead machine's pods start elsewhere, except \
      those that need its local volumes. Removing a running control-plane machine stops it. If the machine seems \
      healthy and has not been drained, the command warns on a terminal, and leaves you \
      \(Confirmation.pauseSeconds) seconds to press Ctrl-C.
      """)

  @Argument(help: "The name of the machine's node.")
  var name: String

  @OptionGroup var cluster: KubeconfigFlags

  @Flag(name: [.short, .long], help: "Remove a healthy machine at once, without the warning.")
  var yes: Bool = false

  func run() async throws {
    let (directory, path) = try cluster.findAdministrator()
    try DataDirectory.checkStoreRuns(directory)
    var warn: ((String) async throws -> Void)?
    if Confirmation.hasTerminal, !yes { warn = Confirmation.pause }
    try await MachineRemoval(directory: directory).remove(name, by: TokenCommand.connect(path).0, warn: warn)
  }
}
