import ClusterPlan
import Foundation
import KubeClient
import Linux
import Machines
import NodeAgent
import NodeNetwork

/// What Martlet has on this machine, as its data directory says. Its extensions gather the checks' facts.
struct Installation: Sendable {
  struct Node: Decodable, Sendable {
    var name: String
    var directory: String
  }

  /// The settings and path reports of the machine's node agents.
  struct Agents: Sendable {
    var settings: [DoctorSocket.Settings] = []
    var reports: [PathReport] = []
    /// The reasons why some settings or reports are missing.
    var obstacles: [Finding] = []

    /// The first obstacle as a `skipped` finding. A check that isn't about the agent is then incomplete, not failed.
    var skipped: Finding? {
      obstacles.first.map { Finding(status: .skipped, reason: $0.reason, cause: $0.cause, remedy: $0.remedy) }
    }
  }

  /// The data directory, which may not exist yet.
  let directory: String
  /// Nil before the first start.
  let state: Result<MachineState?, Finding>
  /// The nodes that should run, from a start until `martlet down`.
  let nodes: Result<[Node], Finding>
  let server: Kubeconfig.Server?
  let timeout: Duration
  /// Asked once for all checks.
  let agents: Task<Agents, Never>

  init(_ checkup: Checkup) {
    let usual = [DataDirectory.local, DataDirectory.localNode, DataDirectory.system].first(where: Disk.exists)
    let given = DataDirectory.resolved(
      checkup.directory ?? (try? DataDirectory.find(nil)) ?? usual
        ?? (geteuid() == 0 ? DataDirectory.system : DataDirectory.local))
    // An agent knows only its node's directory.
    let parent = URL(filePath: given).deletingLastPathComponent().path
    let isOfNode = (try? Self.nodes(in: parent))?.contains { Disk.isSameFile($0.directory, given) } == true
    let directory = isOfNode ? parent : given
    let nodes = Result { try Self.nodes(in: directory, named: checkup.nodeName) }.mapError { Finding($0) }
    let timeout = Duration.seconds(checkup.timeoutSeconds)
    (self.directory, self.nodes, self.timeout, server) = (directory, nodes, timeout, checkup.server)
    state = Result {
      try Self.isPresent("\(directory)/\(MachineState.fileName)") ? MachineState(directory: directory) : nil
    }.mapError { Finding($0) }
    agents = Task { await Self.askAgents(of: nodes, timeout: timeout / 3) }
  }

  /// - Throws: if this user may not read the file, or may not check whether it exists.
  static func isPresent(_ path: String) throws -> Bool {
    if access(path, R_OK) == 0 { return true }
    guard errno != EACCES else { throw Finding.needsRoot(to: "read \(path)") }
    return false
  }

  private static func nodes(in directory: String, named name: String? = nil) throws -> [Node] {
    let path = directory + "/run/nodes.json"
    guard try isPresent(path) else {
      // The directory of a `martlet node` that runs without a supervisor.
      if try isPresent("\(directory)/\(DoctorSocket.folder)") {
        return [Node(name: name ?? Machine.hostname, directory: directory)]
      }
      if Disk.exists(directory + "/snap") {
        throw Finding.skipped(
          "NotStarted", "\(directory) is the data directory of a store member, not of 'martlet up'",
          remedy: "the 'store' check reports only this member's repairs; for its health, run "
            + "'martlet ctl endpoint health'")
      }
      if (try? MachineState(directory: directory))?.wasRemoved == true {
        throw Finding.skipped(
          "NotStarted", "Martlet has stopped, because this machine was removed from the cluster",
          remedy: "to add the machine again, run 'martlet leave' and then a new join command")
      }
      throw Finding.skipped(
        "NotStarted", "Martlet is not running in \(directory)", remedy: "run 'martlet up', or give its --data-dir")
    }
    guard let all = try? JSONDecoder().decode([Node].self, from: Data(Disk.read(path))) else {
      throw Finding.failure("CheckFailed", "\(path) is damaged", remedy: "restart Martlet, which writes it again")
    }
    guard let name else { return all }
    guard let node = all.first(where: { $0.name == name }) else {
      throw Finding.failure(
        "CheckFailed", "this machine has no node \(name)",
        remedy: "set --node-name to one of: \(all.map(\.name).listed)")
    }
    return [node]
  }

  private static func askAgents(of nodes: Result<[Node], Finding>, timeout: Duration) async -> Agents {
    var agents = Agents()
    if case .failure(let finding) = nodes {
      // Every user can read the report of a node in the machine's own network.
      agents.reports = [PathFiles().report()].compactMap(\.self)
      if agents.reports.isEmpty, finding.reason != "NotStarted" { agents.obstacles = [finding] }
    }
    let answers = ((try? nodes.get()) ?? []).map { node in
      Task { try await blocking { try AgentConnection(node, timeout: timeout).settings } }
    }
    for answer in answers {
      do {
        let settings = try await answer.value
        agents.settings.append(settings)
        if settings.usesCNI == true { continue }
        guard let report = PathFiles(ofProcess: "\(settings.pid)").report() else {
          throw Finding.skipped(
            "NoPathReport", "node \(settings.name) has not reported its paths to other nodes",
            remedy: "see the 'api' check, and try again in a few seconds")
        }
        agents.reports.append(report)
      } catch { agents.obstacles.append(Finding(error)) }
    }
    return agents
  }

  /// The machine's own credentials, with all API servers that it knows of.
  func kubeconfig() throws -> Kubeconfig {
    _ = try nodes.get()
    let paths = ["kubeconfig", "node.kubeconfig"].map { "\(directory)/\($0)" }
    guard let path = try paths.first(where: Self.isPresent) else {
      throw Finding.skipped(
        "NoKubeconfig", "\(directory) has no kubeconfig", remedy: "run 'martlet doctor' on a control-plane machine")
    }
    var kubeconfig = try Kubeconfig(path: path)
    // The server by which a worker has joined may have left since.
    let known = ServerFile(directory: directory).servers(after: path == paths[0] ? kubeconfig.servers : [])
    if !known.isEmpty { kubeconfig.servers = known }
    return kubeconfig
  }
}
