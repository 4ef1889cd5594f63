import Linux
import PeerTransport
import Persistence
import Primitives
import Replica
import TransportSecurity

// What an operator can do for a member that can't repair itself. Each remedy is given only where it works.

extension SelfRepair {
  /// - Parameter lacksMajority: whether the member has just waited in vain for a majority of the others.
  func advice(for damage: PersistenceError, lacksMajority: Bool) async -> String {
    var members: [ClusterMember] = files.lastPosition?.members ?? []
    if let (cluster, roster) = try? await PeerInquiry.ask(peerURLs, security: security, isOptional: true),
      cluster == files.owner?.cluster ?? cluster
    {
      members = roster.members
    }
    var lastResort: String = "restore a backup"
    if damage.isLostTail {
      lastResort += ", or go on without the lost writes: copy \(files.data), delete "
      lastResort += "\(WriteAheadLog.highWaterMarkPath(in: files.log)) and start the member again"
    }
    let voters: [ClusterMember] = otherMembers(among: members).filter { !$0.isLearner }
    let endpoints: [String] = voters.compactMap(\.clientURLs.first)
    guard !endpoints.isEmpty else {
      // The saved member list may be missing, or older than the addition of a member.
      return "\(lastResort); or if other members run: 'martlet util repair --data-dir \(files.data) --endpoints OTHERS'"
    }
    let own: ClusterMember? = ownMember(among: members)
    let isNeededForMajority: Bool = voters.count == 1 && own?.isLearner == false
    guard lacksMajority || isNeededForMajority else {
      return "to repair it while a majority runs: " + command(endpoints, own, isRemoved: own == nil)
    }
    let waiting: String =
      isNeededForMajority
      ? "the other member is no majority by itself"
      : "start a majority of the other members, and then this one again. That may be impossible because they are "
        + "lost or damaged too"
    return
      "\(waiting). If no member is sound, \(lastResort). Otherwise restart the sound member that has the longest log "
      + "once with --force-new-cluster, and then repair and start one damaged member after the other; this one with: "
      + command(endpoints, own, isRemoved: true)
  }

  /// - Parameter isRemoved: whether the cluster will no longer list the member when the command runs.
  private func command(_ endpoints: [String], _ own: ClusterMember?, isRemoved: Bool) -> String {
    var words: [String] = [Executable.ownPath ?? "martlet", "util", "repair"]
    words += ["--data-dir", Disk.realPath(files.data) ?? files.data, "--endpoints", endpoints.joined(separator: ",")]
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
