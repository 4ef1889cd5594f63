import ArgumentParser
import Machines

/// `martlet remove`: takes another machine out of the cluster.
struct RemoveCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "remove", abstract: "Remove another machine from the cluster: its store member and its Node.",
    discussion: """
      Run this on a control-plane machine to remove a dead machine. The dead machine's pods start elsewhere, except \
      those that need its local volumes. A worker's certificate is revoked, and its name is free for another \
      machine. A control-plane machine's keys stay valid until 'martlet certificate rotate-ca'.

      Removing a running machine stops it. If the machine still answers and has not been drained, the command asks \
      first. Without a terminal, it needs --yes for such a machine.
      """)

  @Argument(help: "The name of the machine's node.")
  var name: String

  @OptionGroup var cluster: KubeconfigFlags

  @Flag(
    name: [.short, .long],
    help: "Don't ask before removing a machine that still answers, or revoking a name that has no Node.")
  var yes: Bool = false

  func run() async throws {
    let (directory, path) = try cluster.findAdministrator()
    try DataDirectory.checkStoreRuns(directory)
    var confirm: ((String) throws -> Void)?
    if !yes { confirm = Confirmation.require }
    try await MachineRemoval(directory: directory).remove(name, as: TokenCommand.connect(path).1, confirm: confirm)
  }
}
