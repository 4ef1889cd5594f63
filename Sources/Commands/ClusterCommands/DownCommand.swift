import ArgumentParser
import ClusterPlan
import Diagnostics
import Machines
import Supervisor

/// `martlet down`: ends what `martlet up` runs or has left running.
struct DownCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "down", abstract: "Stop everything on this machine, including pods, and remove its pod network.",
    discussion: """
      Stops the systemd service or the 'martlet up' of the data directory, stops the pods, and removes links, routes, \
      rules and mounts. The machine stays a member of its cluster, and 'martlet up' starts it again.
      """)

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  @Flag(help: "Also remove the service and all data: the store, keys, images, snapshots and the pods' volumes.")
  var purge = false

  func run() async throws {
    let directory = try DataDirectory.find(dataDir)
    let hasPeers = (try? MachineState(directory: directory))?.store?.peers.isEmpty == false
    try await Teardown.stop(directory, disablesService: purge)
    guard purge else { return say("stopped; the data is in \(directory)") }
    let left = try OwnFiles(in: directory).purge()
    say(left.isEmpty ? "removed \(directory)" : "emptied \(directory), except for \(left.joined(separator: ", "))")
    if hasPeers { say("this machine is still a store member: run 'martlet remove NAME' on another machine") }
  }
}
