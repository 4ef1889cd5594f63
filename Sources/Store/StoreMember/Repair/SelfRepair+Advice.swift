import Linux
import PeerTransport
import Persistence
import Primitives
import Replica
import TransportSecurity

// What an operator can do for a member that can't repair itself. Each remedy is given only where it works.

extension SelfRepair {
  /// - Parameter lacksMajority: whether the member has just waited in vain for a majority of the others.
  func advice(for damage: PersistenceError, remains: LogRemains?, lacksMajority: Bool) async -> String {
    var members: [ClusterMember] = files.lastPosition?.members ?? []
    if let (cluster, roster) = try? await PeerInquiry.ask(peerURLs, security: security, isOptional: true),
      cluster == files.owner?.cluster ?? cluster
    {
      members = roster.members
    }
    let salvage: String =
      "run `\(utility("salvage").map(\.shellWord).joined(separator: " "))` and start the member again"
    if let remains, remains.verdict != .incomplete, remains.isAlone || configuration.forcesNewCluster {
      return "its own files suffice, and going on from them loses \(remains.loss): \(salvage)"
    }
    var lastResort: String = "restore a backup"
    if let remains { lastResort += ", or go on from entry \(remains.lastIndex) and lose \(remains.loss): \(salvage)" }
    let voters: [ClusterMember] = otherMembers(among: members).filter { !$0.isLearner }
    let endpoints: [String] = voters.compactMap(\.clientURLs.first)
    guard !endpoints.isEmpty else {
      // The saved member list may be missing, or older than the addition of a member.
      return "\(lastResort); or if other members run: 'martlet util repair --data-dir \(files.data) --endpoints OTHERS'"
    }
    let own: ClusterMember? = ownMember(among: members)
    // A member that may not repair itself hasn't asked for a barrier.
    let running: Int = await PeerInquiry.askAll(
      voters.compactMap(\.peerURLs.first), security: security, timeout: configuration.replica.requestTimeout
    ).count
    guard lacksMajority || 2 * running <= voters.count + (own?.isLearner == false ? 1 : 0) else {
      return "to repair it while a majority runs: " + command(endpoints, own, isRemoved: own == nil)
    }
    return LogComparison(own: remains, others: await reports(of: voters))
      .advice(salvage: salvage, repair: command(endpoints, own, isRemoved: true))
  }

  /// For a salvaged member that waits for a majority of its peers. One peer is never a majority, but may have all that
  /// this member has lost, which forcing this member would throw away.
  func advice(waitingFor peers: [ClusterMember], withLogThrough last: LogIndex) async -> String {
    let voters: [ClusterMember] = peers.filter { !$0.isLearner }
    let (logs, endpoints): ([LogComparison.Voter], [String]) = (
      await reports(of: voters), voters.compactMap(\.clientURLs.first)
    )
    guard !endpoints.isEmpty, logs.contains(where: { $0.report?.index ?? last > last }) else {
      return "If they are lost for good, restart this member once with --force-new-cluster. If several members were "
        + "salvaged, do that only with the one that has the best log"
    }
    let own: ClusterMember? = ownMember(among: files.lastPosition?.members ?? [])
    return "If they have none: "
      + LogComparison(own: nil, others: logs).advice(salvage: "", repair: command(endpoints, own, isRemoved: true))
  }

  /// Whether all of these peers that vote are running. A salvaged member that waits is not.
  func areVotersRunning(among peers: [ClusterMember]) async -> Bool {
    await reports(of: peers.filter { !$0.isLearner }).allSatisfy { $0.report != nil }
  }

  private func reports(of voters: [ClusterMember]) async -> [LogComparison.Voter] {
    var reports: [LogComparison.Voter] = []
    for voter in voters {
      var report: LogReport?
      for url in voter.peerURLs where report == nil { report = await PeerInquiry.logEnd(at: url, security: security) }
      let cluster: UInt64? = (files.owner ?? report?.identity)?.cluster
      if report?.identity.member != voter.id || report?.identity.cluster != cluster { report = nil }
      reports.append((voter.name.isEmpty ? "\(voter.id)" : voter.name, report))
    }
    return reports
  }

  private func utility(_ name: String) -> [String] {
    [Executable.ownPath ?? "martlet", "util", name, "--data-dir", Disk.realPath(files.data) ?? files.data]
  }

  /// - Parameter isRemoved: whether the cluster will no longer list the member when the command runs.
  private func command(_ endpoints: [String], _ own: ClusterMember?, isRemoved: Bool) -> String {
    var words: [String] = utility("repair") + ["--endpoints", endpoints.joined(separator: ",")]
    if files.owner == nil, let own { words += ["--member", String(own.id.rawValue, radix: 16)] }
    if isRemoved { words += ["--peer-urls", (own?.peerURLs ?? configuration.ownPeerURLs).joined(separator: ",")] }
    if endpoints.contains(where: { $0.hasPrefix("https:") }) { words += tlsFlags }
    return words.map(\.shellWord).joined(separator: " ")
  }

  private var tlsFlags: [String] {
    let (clients, peers): (TLSOptions, TLSOptions) = (configuration.security.clients, configuration.security.peers)
    if clients.isSelfSigned { return ["--insecure-skip-tls-verify"] }
    // A peer certificate is also valid as a client certificate; a server certificate may not be.
    let sharesCA: Bool = peers.hasCertificate && peers.trustedCAFile == clients.trustedCAFile
    let own: TLSOptions = clients.clientCertificateFile == nil && sharesCA ? peers : clients
    let files: [(flag: String, path: String?)] = [
      ("--cacert", clients.trustedCAFile ?? peers.trustedCAFile),
      ("--cert", own.clientCertificateFile ?? own.certificateFile), ("--key", own.clientKeyFile ?? own.keyFile),
    ]
    return files.flatMap { flag, path in path.map { [flag, Disk.realPath($0) ?? $0] } ?? [] }
  }
}
