import Linux
import Logging
import PeerTransport
import Persistence
import Primitives
import Replica
import TransportSecurity

/// Prepares a member that can't start from its files to get their content from its peers: see `ClusterPosition`.
struct SelfRepair {
  /// How long the peers are asked. They may be starting too.
  private static let timeout: Duration = .seconds(30)
  private static let retryInterval: Duration = .seconds(1)

  private let configuration: StoreConfiguration
  private let security: PeerNetwork.Security?
  private let log: Logger
  private let files: DamagedFiles
  let history: RepairHistory

  init(_ configuration: StoreConfiguration, security: PeerNetwork.Security?, log: Logger) {
    (self.configuration, self.security, self.log) = (configuration, security, log)
    let data: String = configuration.dataDirectory
    files = DamagedFiles(data: data, log: configuration.logDirectory ?? "\(data)/wal", fileSystem: LinuxFileSystem())
    history = RepairHistory(files: files)
  }

  /// Why the member may not repair itself; nil if it may.
  var refusal: String? {
    if !configuration.replica.repairsItself { return "--auto-repair is off" }
    if configuration.forcesNewCluster { return "--force-new-cluster is set" }
    guard history.isExhausted else { return nil }
    return "its files were damaged \(RepairHistory.limit.repairs) times within a day: replace the disk, and delete "
      + history.path
  }

  /// Calls `open`, and once more after a repair if it meets damage.
  func repairingIfNeeded<Opened>(_ open: () async throws -> Opened) async throws -> Opened {
    do { try files.putBack() } catch { throw StartFailure(cause: error) }
    do { return try await open() } catch {
      guard let damage = error.firstCause(PersistenceError.self), damage.isDamage else { throw error }
      do { try await repair(damage) } catch {
        throw StartFailure("\(damage); the member can't repair itself: \(error); \(await advice())").caused(by: damage)
      }
      return try await open()
    }
  }

  private func repair(_ damage: PersistenceError) async throws {
    if let refusal { throw StartFailure(refusal) }
    let urls: [String] = peerURLs
    guard !urls.isEmpty else { throw StartFailure("it knows no other member") }
    log.error(
      "this member's files are damaged; asking its peers for a repair: {error}", metadata: ["error": "\(damage)"])
    // The barrier is valid only if the member has been down since before the barrier was requested.
    try files.lock()
    defer { files.unlock() }
    var barrier: ClusterPosition = try await barrier(from: urls)
    guard let own = ownMember(among: barrier.members) else {
      throw StartFailure("the cluster doesn't list this member")
    }
    barrier.identity.member = own.id
    try history.record(damage)
    let kept: [String] = try files.putAside()
    try files.keepAside(until: barrier)
    log.warning(
      "repairing this member from its peers; it doesn't vote before it has entry {index}. The damaged files are in {kept}",
      metadata: ["index": "\(barrier.index)", "kept": "\(kept.joined(separator: " and "))"])
  }

  private func ownMember(among members: [ClusterMember]) -> ClusterMember? {
    if let owner = files.owner { return members.first { $0.id == owner.member } }
    return members.first { Set($0.peerURLs) == Set(configuration.ownPeerURLs) }
  }

  private func otherMembers(among members: [ClusterMember]) -> [ClusterMember] {
    let own: NodeID? = ownMember(among: members)?.id
    return members.filter { $0.id != own }
  }

  /// The other members' peer URLs, from the last saved member list and from the flags.
  private var peerURLs: [String] {
    let known: [String] = otherMembers(among: files.lastPosition?.members ?? []).flatMap(\.peerURLs)
    return known + configuration.otherPeerURLs.filter { !known.contains($0) }
  }

  private func barrier(from urls: [String]) async throws -> ClusterPosition {
    let admission: PeerNetwork.Admission? = StoreGuard(configuration.security, log: log)?.peerAdmission
    let deadline: ContinuousClock.Instant = .now + Self.timeout
    while true {
      var reasons: [String] = []
      var mayChange: Bool = false
      for url in urls {
        do {
          let barrier: ClusterPosition? = try await PeerInquiry.barrier(
            at: url, security: security, admission: admission, timeout: configuration.replica.requestTimeout * 2)
          if let barrier, barrier.identity.cluster == (files.owner ?? barrier.identity).cluster { return barrier }
          reasons.append("\(url): \(barrier == nil ? "its release is too old" : "it is in another cluster")")
        } catch {
          mayChange = true
          reasons.append("\(url): \(error)")
        }
      }
      guard mayChange, ContinuousClock.now < deadline else {
        throw StartFailure("no peer can help, and nothing was changed (\(reasons.joined(separator: "; ")))")
      }
      try await Task.sleep(for: Self.retryInterval)
    }
  }

  // MARK: What an operator can do

  private func advice() async -> String {
    var members: [ClusterMember] = files.lastPosition?.members ?? []
    if let (cluster, roster) = try? await PeerInquiry.ask(peerURLs, security: security, isOptional: true),
      cluster == files.owner?.cluster ?? cluster
    {
      members = roster.members
    }
    let endpoints: [String] = otherMembers(among: members).filter { !$0.isLearner }.compactMap(\.clientURLs.first)
    guard !endpoints.isEmpty else {
      return
        "restore a backup, or if other members run: 'martlet util repair --data-dir \(files.data) --endpoints OTHERS'"
    }
    var words: [String] = [Executable.ownPath ?? "martlet", "util", "repair"]
    words += ["--data-dir", Disk.realPath(files.data) ?? files.data, "--endpoints", endpoints.joined(separator: ",")]
    if files.owner == nil, let own = ownMember(among: members) {
      words += ["--member", String(own.id.rawValue, radix: 16)]
    }
    if endpoints.contains(where: { $0.hasPrefix("https:") }) { words += tlsFlags }
    return "to repair it while a majority runs: " + words.map(\.shellWord).joined(separator: " ")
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
