import ClusterPlan
import Foundation
import KubeAPI
import Linux
import Machines
import Persistence
import Primitives
import Replica
import SnapshotStorage
import StoreMember

/// Restores a snapshot into a new or used data directory, which becomes the first machine of the restored cluster.
///
/// The new files are written to a staging folder. After that there are only the renames of a `RestoreSwap`, and nothing is
/// deleted.
public struct ClusterRestore {
  public let directory: String
  /// The client ports of the store members that a fresh `martlet up` starts.
  public let storePorts: [Int]
  public var bump: Int64
  /// Says whether the restored cluster replaces the original or rehearses.
  public var history: HistoryRecord = HistoryRecord()
  /// The keys that get other values than the backup has.
  public var puts: [(key: String, value: [UInt8])] = []
  /// The texts of further files for the data directory, by their names. They hold no secrets.
  public var files: [String: String] = [:]

  public init(directory: String, storePorts: [Int], bump: Int64) {
    self.directory = directory
    self.storePorts = storePorts
    self.bump = bump
  }

  /// An id for `history`, spelled as the store spells it.
  public static func drawHistoryID() -> String { UInt64.random(in: 1 ... .max).historyText }

  /// - Returns: the restored cluster's first revision, and the folder that holds the replaced files, if any.
  public func install(_ backup: ClusterBackup) throws -> (revision: Int64, aside: String?) {
    try checkNothingRuns()
    try backup.checkKeys(beside: directory)
    let (origin, keys): (String, ClusterKeys?) = (backup.origin, backup.keys)
    let staging = try StagingFolder(in: directory)
    defer { staging.remove() }
    // Keeps `martlet up` out until this process ends.
    guard try Preflight.tryLock(directory) == nil else { throw isRunning }
    let machine = try machineWithoutStore(
      network: backup.network, nodeRanges: backup.nodeRanges, replacesNetwork: keys != nil)
    let revision: Int64
    do {
      revision = try foundMembers(from: backup.store, in: staging.path + "/store")
      try keys?.write(dataDirectory: staging.path)
      var history: HistoryRecord = history
      history.claim.storeCluster = MemberData(machine: staging.path).storeCluster
      (history.claim.revision, history.wasSpare) = (revision, isSpare)
      try history.save(directory: staging.path)
      if let machine { try SecretFiles(directory: staging.path).write(MachineState.fileName, machine) }
      for (name, text) in files { try SecretFiles(directory: staging.path).write(name, text, mode: 0o644) }
      try SecretFiles(directory: staging.path + "/store").sync()
    } catch {
      throw StartFailure("cannot restore \(origin): \(StagingFolder.reason(error)); nothing was changed").caused(
        by: error)
    }
    // The store is moved into place last, so that it is never paired with another cluster's keys.
    let new: [String] =
      files.keys.sorted() + (keys == nil ? [] : ["pki"]) + (machine == nil ? [] : [MachineState.fileName]) + [
        HistoryRecord.fileName, "store",
      ]
    var outdated: [String] = ["api-servers", BackupStatus.fileName, CopyMark.fileName]
    outdated += try Disk.list(directory).filter { $0.hasPrefix(OwnFiles.rehearsalPrefix) }
    // The former kubeconfig may name the virtual IP, and so lead to the original until the first start.
    if history.claim.isRehearsal { outdated.append("kubeconfig") }
    // The nodes' kubeconfigs go with their certificates, without which a purge would leave them.
    if let keys { outdated += try foreignCredentials(beside: keys) + OwnFiles.nodeKubeconfigs(in: directory) }
    let swap: RestoreSwap = try RestoreSwap(in: directory, new: new, outdated: outdated)
    return (revision, try swap.run(from: staging.path, in: directory))
  }

  // MARK: Checks

  public func checkNothingRuns() throws {
    if try DataDirectory.isRunning(directory) { throw isRunning }
  }

  private var isRunning: StartFailure {
    StartFailure("a cluster is running in \(directory); stop it first: martlet down --data-dir \(directory)")
  }

  /// Whether no node but a rehearsal's has ever run in the directory.
  private var isSpare: Bool {
    if let record = try? HistoryRecord(directory: directory), record.wasSpare,
      record.claim.isRehearsal || record.isFresh
    {
      return true
    }
    return !["kubelet", "node/kubelet", "node-1/kubelet", MachineState.fileName].contains {
      Disk.mayExist("\(directory)/\($0)")
    }
  }

  /// The new text of `machine.json`. It keeps the nodes' names and addresses, and drops the machine's membership in the
  /// former cluster.
  private func machineWithoutStore(network: Value?, nodeRanges: String?, replacesNetwork: Bool) throws -> String? {
    let path = "\(directory)/\(MachineState.fileName)"
    let isPresent: Bool = try Disk.isPresent(path)
    guard isPresent || network != nil else { return nil }
    let text = isPresent ? NodeFiles.text(path) : "{}"
    guard var machine = text.flatMap({ try? Value(json: $0) }), machine.object != nil else {
      throw StartFailure("\(path) can't be read as a JSON object; repair it or move it away")
    }
    for key in ["store", "workerOf", "isJoining", "publishedVirtualIP"] { _ = machine.remove(key) }
    if replacesNetwork { _ = machine.remove("network") }
    if let network { (machine["network"], machine["restoredNodeRanges"]) = (network, Value(nodeRanges)) }
    return machine.indentedJSON() + "\n"
  }

  /// The paths of node credentials that another cluster's CA issued. The nodes would otherwise keep presenting them.
  private func foreignCredentials(beside keys: ClusterKeys) throws -> [String] {
    try Disk.list(directory).filter { $0 == "node" || $0.hasPrefix("node-") }.flatMap { node -> [String] in
      guard let authority = NodeFiles.text("\(directory)/\(node)/pki/ca.crt"), authority != keys.files["ca.crt"]
      else { return [] }
      return ["\(node)/pki", "\(node)/node.kubeconfig"]
    }
  }

  // MARK: Changes

  private func foundMembers(from snapshot: String, in folder: String) throws -> Int64 {
    let members = storePorts.enumerated().map { (name: "m\($0 + 1)", url: "http://127.0.0.1:\($1 + 1)") }
    let cluster = try StoreConfiguration.parseCluster(members.map { "\($0.name)=\($0.url)" }.joined(separator: ","))
    let founders = StoreIdentity.members(of: cluster, token: MachineState.clusterToken)
    // Every `martlet up` bootstraps its store with the same flags, and so with the same cluster ID. A random ID makes
    // the restored store reject a member of the lost cluster that comes back.
    let stranger = StoreIdentity.memberID(peerURLs: [], token: UUID().uuidString)
    let clusterID = StoreIdentity.clusterID(members: founders.map(\.id) + [stranger])
    mkdir(folder, 0o755)
    let begun: ClusterHistory = ClusterHistory(
      .restore, id: history.claim.id.flatMap { UInt64($0, radix: 16) } ?? 0,
      ancestors: history.claim.ancestors.reversed().compactMap { UInt64($0, radix: 16) },
      replacesAncestors: !history.claim.isRehearsal)
    var revision: Int64 = 0
    for member in members {
      let identity = ClusterIdentity(
        cluster: clusterID,
        member: StoreIdentity.memberID(peerURLs: [member.url], token: MachineState.clusterToken))
      revision = try SnapshotRestore.restore(
        snapshot, into: "\(folder)/\(member.name)", identity: identity, founders: founders, bump: bump,
        fileSystem: LinuxFileSystem(), budget: MemoryLimit.ofThisProcess?.budget, history: begun, puts: puts
      ).rawValue
    }
    return revision
  }
}
