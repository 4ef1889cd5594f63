import Logging
import PeerTransport
import Primitives
import Replica
import TransportSecurity

/// Finds what this release will refuse of a member that still runs, perhaps with an earlier release.
public struct StoreUpgradeCheck {
  public struct Finding: Sendable, Equatable {
    /// The name by which an operator waives the finding.
    public let name: String
    /// What will be refused, and why.
    public let problem: String
    public let remedy: String
  }

  /// Another member that has answered a handshake.
  struct Peer {
    let label: String
    let source: IPAddress
    let hosts: CertificateHosts
  }

  private let configuration: StoreConfiguration
  private let tls: StoreTLS

  /// - Parameter configuration: the running member's. Its relative paths must be valid in this process.
  public init(_ configuration: StoreConfiguration, log: Logger) throws {
    self.configuration = configuration
    tls = try StoreTLS(configuration, log: log)
  }

  /// Asks the members, and changes nothing. It may block while it resolves host names.
  public func findings() async throws -> [Finding] {
    guard checksAddresses || configuration.forcesNewCluster else { return [] }
    // The callers are listed first, because the inquiry below calls this member too.
    let callers: [IPAddress] = TCPTable(of: "/proc/self").sockets
      .filter { $0.isAt(configuration.listenPeers.filter(\.isTLS)) }.compactMap(\.remote?.unmapped)
    let others: [StoreConfiguration.PeerAddress] = await otherMembers()
    var findings: [Finding] = []
    if configuration.forcesNewCluster, !others.isEmpty {
      findings.append(
        Finding(
          name: "force-new-cluster",
          problem: "member \(configuration.name) runs with --force-new-cluster, and its cluster has other members, so "
            + "it will refuse to start with that flag again",
          remedy: "remove the flag or ETCD_FORCE_NEW_CLUSTER, and restart the member"))
    }
    let options: TLSOptions = configuration.security.peers
    guard checksAddresses, let file = options.clientCertificateFile ?? options.certificateFile else { return findings }
    // Where members dial with certificates of their own, a handshake doesn't show the one that will be checked.
    return findings
      + Self.refusedCertificates(
        own: try CertificateHosts(file: file), file: file, peers: await probe(others),
        callers: options.clientCertificateFile == nil ? callers : [])
  }

  /// - Parameter callers: the remote address of each connection to this member's peer port.
  static func refusedCertificates(own: CertificateHosts, file: String, peers: [Peer], callers: [IPAddress]) -> [Finding]
  {
    func finding(_ problem: String) -> Finding {
      Finding(
        name: "peer-certificate", problem: problem,
        remedy: "add that address to the certificate, or restart every member with --peer-skip-client-san-verification")
    }
    var findings: [Finding] = Dictionary(grouping: peers, by: \.source).sorted { $0.key < $1.key }
      .filter { !own.admits($0.key) }
      .map { source, peers in
        finding(
          "the peer certificate \(file) will be refused by \(peers.map(\.label).joined(separator: " and ")): it is "
            + "for \(own), but this member calls from \(source)")
      }
    // No connection says whose it is. With one for each peer, a peer's address is at least among the callers.
    guard callers.count >= peers.count else { return findings }
    let addresses: [IPAddress] = Set(callers).sorted()
    for peer in peers where !addresses.contains(where: peer.hosts.admits) {
      findings.append(
        finding(
          "the peer certificate of \(peer.label) will be refused: it is for \(peer.hosts), but that member calls from "
            + addresses.map(\.description).joined(separator: " or ")))
    }
    return findings
  }

  /// `martlet up` turns the check off for the CA that it keeps for its members alone, but its earlier releases passed no
  /// flag for that.
  private var checksAddresses: Bool {
    let options: TLSOptions = configuration.security.peers
    let isOfUp: Bool =
      options.trustedCAFile?.hasSuffix("/pki/etcd/ca.crt") == true
      && configuration.security.clients.certificateFile?.hasSuffix("/pki/etcd/member.crt") == true
    return options.checksCallerAddress && options.verifiesClients && !isOfUp
  }

  /// The other members by the running cluster's list, or by the flags if nobody answers.
  private func otherMembers() async -> [StoreConfiguration.PeerAddress] {
    let urls: [String] =
      configuration.ownPeerURLs + configuration.listenPeers.map(\.url) + configuration.otherPeerURLs
    let members: [ClusterMember]? = try? await PeerInquiry.ask(urls, security: tls.peerSecurity, isOptional: true)
      .roster.members
    let all: [StoreConfiguration.PeerAddress]? = members?.map { member in
      StoreConfiguration.PeerAddress(
        name: member.name.isEmpty ? "\(member.id)" : member.name,
        urls: member.peerURLs.compactMap { try? Endpoint($0, flag: "") })
    }
    return (all ?? configuration.initialCluster).filter { $0.name != configuration.name }
  }

  private func probe(_ members: [StoreConfiguration.PeerAddress]) async -> [Peer] {
    guard let context = tls.peers else { return [] }
    var peers: [Peer] = []
    for member in members {
      for url in member.urls where url.isTLS {
        guard let probe = await PeerProbe.run(host: url.host, port: url.port, from: tls.source, context: context) else {
          continue
        }
        peers.append(Peer(label: "\(member.name) (\(url.url))", source: probe.source, hosts: probe.hosts))
        break
      }
    }
    return peers
  }
}
