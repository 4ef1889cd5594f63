import EtcdServer
import Logging
import NIOCore
import PeerTransport
import Primitives
import TransportSecurity

/// The TLS of a member's ports: what the flags and the URLs' schemes ask for.
struct StoreTLS: Sendable {
  private let clients: TransportSecurityContext?
  let peers: TransportSecurityContext?
  /// `--set-member-localaddr`: the first advertised peer address that another machine can reach.
  let source: SocketAddress?
  private let namesUsers: Bool
  /// Peer addresses that the flags give as `https://`, as `host:port`.
  private let securedPeers: Set<String>

  init(_ configuration: StoreConfiguration, log: Logger) throws {
    let security = configuration.security
    namesUsers = security.namesUsersByCertificate
    source = security.callsFromAdvertisedAddress ? try Self.advertisedAddress(configuration) : nil
    clients = try Self.context(
      security.clients,
      configuration.listenClients + configuration.operation.listenMetrics
        + configuration.operation.listenHTTP, configuration, folder: "client", log)
    // Who has certificates may meet members that want them, though no URL here does yet.
    let peerEndpoints =
      configuration.listenPeers + configuration.initialCluster.flatMap(\.urls)
    peers = try Self.context(
      security.peers, peerEndpoints, isWanted: security.peers.hasCertificate, configuration, folder: "peer", log)
    let hasOthers = configuration.initialCluster.count > 1 || configuration.joinsExisting
    for doubt in (clients?.doubts(dials: false) ?? []) + (peers?.doubts(dials: hasOthers) ?? []) {
      log.warning("{warning}", metadata: ["msg": "clients may refuse the certificate", "warning": "\(doubt)"])
    }
    securedPeers = Set(peerEndpoints.filter(\.isTLS).map { "\($0.host):\($0.port)" })
    for endpoint in configuration.listenClients where !endpoint.isTLS {
      if security.clients.hasCertificate || security.clients.isSelfSigned {
        log.warning(
          "a client URL is http:// and stays unsecured", metadata: ["url": "\(endpoint.url)"])
      }
    }
  }

  private static func advertisedAddress(_ configuration: StoreConfiguration) throws -> SocketAddress? {
    let urls: [Endpoint] = configuration.initialCluster.filter { $0.name == configuration.name }.flatMap(\.urls)
    let address: IPAddress? = urls.compactMap { IPAddress($0.host) }.first { !$0.isLoopback && $0.number != 0 }
    return try address.map { try SocketAddress(ipAddress: $0.description, port: 0) }
  }

  /// Nil where no URL asks for TLS, unless it is wanted all the same.
  private static func context(
    _ options: TLSOptions, _ endpoints: [Endpoint], isWanted: Bool = false, _ configuration: StoreConfiguration,
    folder: String, _ log: Logger
  ) throws -> TransportSecurityContext? {
    guard isWanted || endpoints.contains(where: \.isTLS) else { return nil }
    var options = options
    do {
      if options.isSelfSigned {
        let hosts = Set(endpoints.map(\.host)).union(["localhost", "127.0.0.1", "::1"])
        (options.certificateFile, options.keyFile) = try SelfSignedCertificate.files(
          in: "\(configuration.dataDirectory)/fixtures/\(folder)", hosts: hosts.sorted(),
          years: configuration.security.selfSignedYears)
      }
      return try TransportSecurityContext(options, log: log, endpoint: folder)
    } catch {
      throw StartFailure(cause: error)
    }
  }

  /// What a connection accepted at an address gets first.
  ///
  /// - Parameter endpoints: the URLs with this address. Where both schemes are among them, each connection is what its
  ///   first byte says.
  func configure(_ endpoints: [Endpoint]) -> (@Sendable (any Channel) throws -> Void)? {
    guard endpoints.contains(where: \.isTLS), let clients else { return nil }
    let namesUsers = namesUsers
    let secure: TLSDetector.Install = { channel, position in
      let identity = ConnectionIdentity()
      try channel.pipeline.syncOperations.addHandler(identity, position: position)
      try clients.secureAccepted(channel, position: .before(identity)) { _, name in
        if namesUsers { identity.commonName = name }
      }
    }
    guard endpoints.contains(where: { !$0.isTLS }) else { return { try secure($0, .last) } }
    return { try $0.pipeline.syncOperations.addHandler(TLSDetector(install: secure)) }
  }

  /// How connections between members are secured; nil if none is.
  var peerSecurity: PeerNetwork.Security? {
    guard let peers else { return nil }
    let secured = securedPeers
    return PeerNetwork.Security(
      source: source,
      accepted: { channel, host, port in
        guard secured.contains("\(host):\(port)") else { return false }
        try peers.secureAccepted(channel)
        return true
      },
      dialled: { channel, host, port, isSecured in
        // The cluster may know a member by an address of before it went over to TLS.
        guard isSecured || secured.contains("\(host):\(port)") else { return false }
        try peers.secureDialled(channel, host: host)
        return true
      })
  }
}
