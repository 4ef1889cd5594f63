import ArgumentParser
import KubeClient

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
    let state = try MachineState(directory: directory)
    let others = ServerFile(directory: directory).servers
    guard state.hasPeers || state.isJoining == true || state.storeURL == nil && !others.isEmpty
    else {
      throw StartFailure(
        "this is the cluster's only control-plane machine: 'martlet down' stops it, 'martlet down --purge' removes it")
    }
    // A node may delete its own Node. Its credentials are read now: the files go with the keys.
    let own = state.workerOf == nil ? "kubeconfig" : "\(state.firstNode?.folder ?? "")/node.kubeconfig"
    var credentials = try? Kubeconfig(path: "\(directory)/\(own)")
    if !others.isEmpty { credentials?.servers = others }
    if let store = state.store, let id = store.memberID {
      // While it still runs: the other one of two members can't decide alone.
      try await StoreMembership(endpoints: store.peers, directory: directory).remove(id)
    }
    try await DownCommand.stop(directory, disablesService: true)
    try OwnFiles(in: directory).forgetCluster()
    say("this machine has left its cluster; its volumes and images are in \(directory)")
    guard let name = state.firstNode?.name else { return }
    guard let credentials else {
      return say("to delete its Node, run on a control-plane machine: martlet remove \(name)")
    }
    try await RemoveCommand.deleteNode(name, by: try APIClient(credentials, userAgent: "martlet-leave"))
  }
}
