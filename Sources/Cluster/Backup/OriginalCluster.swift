import ClusterPlan
import KubeAPI
import Linux
import Machines

/// What a backup and a data directory know about the cluster that a restore comes from.
public struct OriginalCluster {
  /// Its API servers, without the virtual IP.
  public private(set) var servers: [String] = []
  /// The histories that it has had.
  public private(set) var claims: [HistoryClaim] = []
  /// Whether the data directory holds a member of a real cluster's store.
  public let hasMember: Bool
  private let virtualServer: String?
  private let keys: ClusterKeys?
  /// The data directory's own machine; nil unless it belongs to that cluster.
  private let own: MachineState?

  /// - Parameter stored: the API servers that the backup's store names.
  public init(_ backup: ClusterBackup, servers stored: [String], directory: String) {
    keys = backup.keys ?? (try? ClusterKeys(dataDirectory: directory))
    // Damaged files of the machine must not keep it from being restored.
    let state: MachineState = (try? MachineState(directory: directory)) ?? MachineState()
    let record: HistoryRecord = (try? HistoryPlan(directory: directory))?.record ?? HistoryRecord()
    let folder: String = state.workerOf == nil ? directory : "\(directory)/\(state.firstNode?.folder ?? "")"
    let isSameCluster: Bool = NodeFiles.text(folder + "/pki/ca.crt") == keys?.files["ca.crt"]
    own = isSameCluster && !record.claim.isRehearsal ? state : nil
    hasMember = !record.claim.isRehearsal && record.replacedBy == nil && !MemberData(machine: directory).isLost
    servers.merge(stored + (backup.machine.map { $0.peerServers + [$0.apiServerURL].compactMap(\.self) } ?? []))
    if isSameCluster { servers.merge(record.formerServers) }
    if let own {
      servers.merge(own.knownServers(in: directory, record) + [own.apiServerURL].compactMap(\.self))
      claims.append(record.claim)
    }
    var ofBackup: HistoryClaim = HistoryClaim()
    ofBackup.id = backup.historyID
    claims.append(ofBackup)
    var virtual: MachineState = MachineState()
    virtual.apiServerURL = servers.first
    virtual.network = backup.network.flatMap { try? NetworkSetting().decode($0.json) }
    virtualServer = own?.virtualServer ?? virtual.virtualServer
    servers.removeAll { [own?.virtualServer, virtual.virtualServer].contains($0) }
  }

  /// - Parameter isRunningHere: for a dry run. A restore needs the machine stopped, so its own answer doesn't count.
  public func ask(isRunningHere: Bool) async -> [ServerAnswer] {
    guard let bundle = keys?.files["ca.crt"] else { return [] }
    let token: String? = keys?.adminToken
    let probe: HistoryProbe = HistoryProbe { HistoryProbe.Keys(caBundle: bundle, token: token) }
    let answers: [ServerAnswer] = await probe.askOriginal(servers, virtualIP: virtualServer)
    return answers.filter { !isRunningHere || $0.machine != own?.apiServerURL }
  }
}
