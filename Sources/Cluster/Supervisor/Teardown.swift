import ClusterPlan
import Glibc
import Linux
import NodeNetwork
import Primitives

/// Ends what outlives `martlet up`: pods, DNS, Ingress, rules and links. Needs nothing but the run directory.
public struct Teardown {
  /// How long a process may take to stop before it is killed.
  static let patience = Duration.seconds(15)

  let directory: String
  private var run: RunDirectory { RunDirectory(directory) }

  /// Ends everything. The run directory stays if something fails, so that `martlet down` can try again.
  func all() async throws {
    guard run.exists else { return }
    RunDirectory.end(run.processes().filter { !PartName.isLasting($0.name) }, patience: Self.patience)
    try run.checkNodes()
    try end(run.nodes)
    RunDirectory.end(run.processes(), patience: Self.patience)
    RunDirectory.end(run.lastingProcesses(), patience: Self.patience)
    if geteuid() == 0, !run.nodes.isEmpty {
      await ClusterBridge.remove(name: ClusterShape.bridgeName(directory: directory))
      if run.nodes.first?.slot != nil, !MachineNetwork.hasNode { FirewallRules.set(isOpen: false) }
    }
    KeepalivedFiles(dataDirectory: directory).remove()
    run.remove()
  }

  /// Ends the pods and the network of nodes whose agents don't run. The nodes do so together.
  func end(_ nodes: [RunDirectory.Node]) throws {
    let processes = run.processes()
    var cleaners: [ManagedProcess] = []
    // The proxy's rules go last: pods that stop, and a network add-on that releases their addresses, use Services.
    for part in ["node", "proxy"] {
      for node in nodes where part == "node" || node.slot == nil {
        let arguments = [part, "--cleanup"] + (part == "node" ? ["--data-dir", node.directory] + node.flags : [])
        let name = PartName.of(arguments[0], node: node.name)
        let cleaner = ManagedProcess(name: name, arguments: arguments, logPath: "\(directory)/logs/\(name).log")
        if node.slot != nil {
          let holder = processes.first { $0.name == PartName.of("network", node: node.name) }
          // If the node's namespace is gone, clean up in an empty one, so that the machine's own links aren't touched.
          cleaner.network = holder.flatMap { NetworkNamespace(of: $0.pid) }.map { .joined($0) } ?? .new
        }
        try cleaner.start()
        cleaners.append(cleaner)
      }
      for cleaner in cleaners { cleaner.waitForEnd() }
    }
    let names = Set(nodes.flatMap { node in PartName.lasting.map { PartName.of($0, node: node.name) } })
    RunDirectory.end(processes.filter { names.contains($0.name) }, patience: Self.patience)
    if let failed = cleaners.first(where: { $0.end?.status != .success }) {
      throw StartFailure("cleaning up after \(failed.name) failed (\(failed.logPath)): \(failed.logTail(lines: 2))")
    }
  }
}

/// The names of processes, their logs and their records.
enum PartName {
  /// The parts that applications' traffic needs. They outlive `martlet up`.
  static let lasting: [String] = ["network", "dns", "ingress"]
  static let lastingSubcommands: [String] = ["node-space", "dns", "ingress"]

  static func of(_ part: String, node: String) -> String { "\(part)-\(node)" }
  static func isLasting(_ name: String) -> Bool { lasting.contains { name.hasPrefix($0 + "-") } }
}
