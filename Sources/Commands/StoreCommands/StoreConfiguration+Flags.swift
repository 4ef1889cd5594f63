import Diagnostics
import EtcdServer
import Foundation
import Linux
import Primitives
import Replica
import StoreMember

extension StoreConfiguration {
  init(_ flags: StoreCommand) throws {
    func list(_ flag: String, _ value: String, takesAnyPort: Bool = false) throws -> [Endpoint] {
      let urls = value.split(separator: ",", omittingEmptySubsequences: false)
      return try urls.map {
        try Endpoint($0.trimmingCharacters(in: .whitespaces), flag: flag, takesAnyPort: takesAnyPort)
      }
    }
    guard !flags.name.isEmpty else { throw UsageFailure("--name must not be empty") }
    try self.init(
      name: flags.name, dataDirectory: flags.dataDir?.nilIfEmpty ?? "\(flags.name).martlet",
      clients: list("--listen-client-urls", flags.listenClientUrls, takesAnyPort: true),
      peers: list("--listen-peer-urls", flags.listenPeerUrls, takesAnyPort: true))
    isDataDirectoryGiven = flags.dataDir?.nilIfEmpty != nil
    logDirectory = flags.walDir?.nilIfEmpty
    if flags.move.moveFrom != nil { moveSource = { [move = flags.move] in try move.settings() } }
    backups = try flags.backups.plan(member: name, dataDirectory: dataDirectory)
    archive = try flags.backups.archivePlan(dataDirectory: dataDirectory)
    forcesNewCluster = flags.forceNewCluster
    for hint in flags.peerHints?.split(separator: ",") ?? [] {
      let halves: [Substring] = hint.split(separator: "=", maxSplits: 1)
      guard halves.count == 2, let id = UInt64(halves[0], radix: 16), id != 0 else {
        throw UsageFailure("--peer-hints must be ID=URL, with an id as 'member list' prints it, not '\(hint)'")
      }
      peerHints[NodeID(id)] = try list("--peer-hints", String(halves[1])).first?.url
    }
    discovery = try StoreDiscovery(flags)
    // Port 0 (any free port) is allowed here too, because the advertised URLs default to the listen URLs.
    let advertised = try list(
      "--advertise-client-urls", flags.advertiseClientUrls ?? flags.listenClientUrls, takesAnyPort: true)
    advertisedClients = advertised.map(\.url)
    let ownPeerURLs = try list("--initial-advertise-peer-urls", flags.initialAdvertisePeerUrls)
    clusterToken = flags.initialClusterToken
    initialCluster = try StoreConfiguration.parseCluster(
      flags.initialCluster ?? "\(flags.name)=\(flags.initialAdvertisePeerUrls)")
    // If the member has run before, its cluster bootstrap flags may be outdated or missing.
    let hasRun = (try? FileManager.default.contentsOfDirectory(atPath: "\(dataDirectory)/snap"))?.isEmpty == false
    if let url = advertised.first(where: \.isAnyAddress)?.url {
      let reason = "--advertise-client-urls must name addresses that clients can connect to, and \(url) is not one"
      // As in etcd, accept a wildcard address that was set explicitly. Also accept it if the member has run before:
      // clients that get the member's address from elsewhere can still connect.
      guard hasRun || flags.advertiseClientUrls != nil else { throw UsageFailure(reason) }
      warnings.append(reason)
    }
    func agrees(_ own: PeerAddress) -> Bool { Endpoint.areEquivalent(own.urls, ownPeerURLs) }
    if hasRun, !initialCluster.contains(where: { $0.name == flags.name && agrees($0) }) {
      initialCluster.removeAll { $0.name == flags.name }
      initialCluster.append(PeerAddress(name: flags.name, urls: ownPeerURLs))
    }
    guard let own = initialCluster.first(where: { $0.name == flags.name }) else {
      throw UsageFailure(
        "--initial-cluster does not name this member: there is no '\(flags.name)=' in it (--name sets this "
          + "member's name)")
    }
    guard agrees(own) else {
      throw UsageFailure(
        "--initial-cluster has \(own.urls.map(\.url).joined(separator: ",")) for \(flags.name), but "
          + "--initial-advertise-peer-urls is \(flags.initialAdvertisePeerUrls); they must agree")
    }
    guard ["new", "existing"].contains(flags.initialClusterState) else {
      throw UsageFailure(
        "--initial-cluster-state must be 'new' or 'existing', not '\(flags.initialClusterState)'")
    }
    joinsExisting = flags.initialClusterState == "existing"
    let heartbeat = flags.heartbeatInterval
    let election = flags.electionTimeout
    guard heartbeat >= 1, heartbeat <= 60_000 else {
      throw UsageFailure("--heartbeat-interval must be 1 to 60000 (milliseconds)")
    }
    guard election <= 50_000 else {
      throw UsageFailure("--election-timeout must be at most 50000 (milliseconds)")
    }
    guard election >= 5 * heartbeat else {
      throw UsageFailure(
        "--election-timeout must be at least five times --heartbeat-interval, "
          + "or a lost heartbeat would start an election")
    }
    replica.heartbeatInterval = .milliseconds(Int64(heartbeat))
    replica.electionTimeout = .milliseconds(Int64(election))
    // `martlet up` gives loopback URLs only to members that no other machine calls. A user's own timing holds as given.
    let usual: ReplicaSettings = ReplicaSettings()
    if Supervision.isSupervised, replica.heartbeatInterval == usual.heartbeatInterval,
      replica.electionTimeout == usual.electionTimeout
    {
      replica.localPeerPrefix = "http://127.0.0.1:"
    }
    if let interval = flags.groupCommitInterval {
      guard interval <= 100 else { throw UsageFailure("--group-commit-interval must be 0 to 100 (milliseconds)") }
      (replica.groupCommitInterval, replica.hasFixedBatchWait) = (.milliseconds(Int64(interval)), true)
    }
    // Zero means the default, as in etcd.
    replica.snapshotCount = flags.snapshotCount == 0 ? nil : flags.snapshotCount
    // As in etcd, zero means the default quota, and a negative value disables the quota.
    if flags.quotaBackendBytes != 0 { replica.quotaBytes = UInt64(exactly: flags.quotaBackendBytes) }
    guard flags.maxRequestBytes > 0, flags.maxRequestBytes <= ReplicaLimits.largestRequest else {
      throw UsageFailure("--max-request-bytes must be 1 to \(ReplicaLimits.largestRequest)")
    }
    maxRequestBytes = flags.maxRequestBytes
    memory = try MemoryBudgetFlag(bytes: flags.memoryBudgetBytes)
    guard (0...4_096).contains(flags.cores) else { throw UsageFailure("--cores must be 0 to 4096") }
    if flags.cores > 0 { cores = flags.cores }
    guard flags.maxTxnOps > 0, flags.maxTxnOps <= 1 << 20 else {
      throw UsageFailure("--max-txn-ops must be 1 to 1048576")
    }
    maxTransactionOperations = flags.maxTxnOps
    operation = try StoreOperation(flags.operation, replica: &replica)
    replica.release = Version.martlet
    security = try StoreSecurity(flags.security)
    // `martlet up` often runs beside a browser, whose connections the store trusts as its user's.
    security.webAccess = try WebAccess(
      flags.security, isClosed: Supervision.isSupervised,
      ownHosts: (listenClients + operation.listenHTTP + advertised).map(\.host))
  }
}

extension StoreDiscovery {
  /// Nil unless `--discovery-srv` is set.
  init?(_ flags: StoreCommand) throws {
    guard let domain = flags.discoverySrv, !domain.isEmpty else { return nil }
    guard flags.initialCluster?.nilIfEmpty == nil else {
      throw UsageFailure(
        "multiple discovery or bootstrap flags are set: --initial-cluster and --discovery-srv both specify the members")
    }
    self.init(domain: domain, suffix: flags.discoverySrvName ?? "")
  }
}
