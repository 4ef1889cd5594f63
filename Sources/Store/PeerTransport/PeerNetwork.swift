import Logging
import NIOCore
import PooledLoops
import Primitives
import Replica
import Synchronization

/// The connections between this member and the others.
///
/// Each member dials every other and sends on the connection that it dialled. The connections are spread over event
/// loops, so that a leader encrypts for its followers side by side. What can't be sent is dropped, as Raft expects of a network.
public final class PeerNetwork: PeerSender {
  /// Adds what secures a connection to its pipeline, before all else, on its event loop.
  public struct Security: Sendable {
    /// For a connection accepted on the address given. Returns whether it is encrypted now.
    public typealias Accepting = @Sendable (_ channel: any Channel, _ host: String, _ port: Int) throws -> Bool
    /// For a connection to the address given, whose URL asks for TLS or not. Returns whether it is encrypted now.
    public typealias Dialling =
      @Sendable (
        _ channel: any Channel, _ host: String, _ port: Int, _ isSecured: Bool
      ) throws -> Bool
    public var accepted: Accepting
    public var dialled: Dialling
    /// The address to call from, which the member's certificate names; nil lets the system choose.
    public var source: SocketAddress?
    public init(source: SocketAddress? = nil, accepted: @escaping Accepting, dialled: @escaping Dialling) {
      self.source = source
      self.accepted = accepted
      self.dialled = dialled
    }
  }

  /// Checks the other end of connections in the clear, where no certificate says who it is.
  public struct Admission: Sendable {
    /// For an accepted connection, before it is read. A failure closes it.
    public typealias Accepting = @Sendable (any Channel) -> EventLoopFuture<Void>
    /// For a dialled address, before anything is sent to it. May block.
    public typealias Dialling = @Sendable (_ host: String, _ port: Int) throws -> Void
    public var accepted: Accepting
    public var dialled: Dialling
    public init(accepted: @escaping Accepting, dialled: @escaping Dialling) {
      self.accepted = accepted
      self.dialled = dialled
    }
  }

  public struct Settings: Sendable {
    public var cluster: UInt64
    public var member: NodeID
    /// Where to listen, host and port.
    public var listen: [(host: String, port: Int)]
    /// All members at the start, this one included, and where they listen.
    public var roster: ClusterRoster
    /// The peer URLs of members that have moved while no quorum could record that. This member shows its own to those
    /// that it dials.
    public var hints: [NodeID: String] = [:]
    /// Nil for connections in the clear.
    public var security: Security?
    /// Nil admits everybody.
    public var admission: Admission?
    /// Nil unless this member is a founder of a restored cluster.
    public var founding: FoundingMark?
    /// Nil admits peers of any history, and shows them none.
    public var histories: PeerHistories?
    public init(
      cluster: UInt64, member: NodeID, listen: [(host: String, port: Int)], roster: ClusterRoster,
      security: Security? = nil
    ) {
      self.security = security
      self.cluster = cluster
      self.member = member
      self.listen = listen
      self.roster = roster
    }

    /// Sets up an accepted connection: TLS, then the caller's handlers, then the check of a caller in the clear.
    func secure(_ channel: any Channel, at address: (host: String, port: Int), then addHandlers: () throws -> Void)
      -> EventLoopFuture<Void>
    {
      channel.eventLoop.makeCompletedFuture {
        let isEncrypted: Bool = try security?.accepted(channel, address.host, address.port) == true
        try addHandlers()
        return isEncrypted ? nil : admission
      }.flatMap { (admission: Admission?) in
        admission?.accepted(channel) ?? channel.eventLoop.makeSucceededVoidFuture()
      }
    }
  }

  private let settings: Settings
  private let directory: PeerDirectory
  private let log: Logger
  /// The two directions have different loops, so that a thread that sends never keeps another from reading.
  private let acceptingLoops: [PooledLoop]
  private let diallingLoops: [PooledLoop]
  /// Keeps the list of links.
  private var loop: PooledLoop { acceptingLoops[0] }
  /// Touched on `loop` only.
  private let peers: NIOLoopBound<Peers>
  /// A copy of `Peers.links` for all threads.
  private let links: Mutex<[PeerLink]> = Mutex([])
  private let listeners = Mutex<[PooledListener]>([])
  private let meters = Mutex<[NodeID: PeerMeter]>([:])

  public var traffic: [PeerTraffic] {
    meters.withLock { $0.values.map(\.current) }.sorted { $0.peer < $1.peer }
  }

  private func meter(of peer: NodeID) -> PeerMeter {
    meters.withLock { meters in
      if let meter = meters[peer] { return meter }
      let meter = PeerMeter(peer)
      meters[peer] = meter
      return meter
    }
  }

  private final class Peers {
    var links: [PeerLink] = []
    var linksSoFar: Int = 0
    weak var receiver: (any PeerReceiver)?
  }

  /// - Parameter loops: at least two, which nothing else uses. ``stop()`` closes all their sockets.
  public init(settings: Settings, loops: [PooledLoop], log: Logger) {
    self.settings = settings
    directory = PeerDirectory(settings.roster, hints: settings.hints)
    self.log = log
    acceptingLoops = Array(loops[..<(loops.count / 2)])
    diallingLoops = Array(loops[(loops.count / 2)...])
    let loop: PooledLoop = loops[0]
    peers = try! loop.submit { NIOLoopBound(Peers(), eventLoop: loop) }.wait()
  }

  /// Opens the listening sockets and starts dialling.
  ///
  /// - Parameters:
  ///   - status: returns the member's status, for `Settings.histories`.
  ///   - plainHTTP: adds what answers a caller that speaks HTTP/1.1 to its connection's pipeline.
  /// - Throws: an error that names the address, if it can't be bound.
  public func start(
    receiver: any PeerReceiver, status: @escaping @Sendable () -> ReplicaStatus? = { nil },
    plainHTTP: (@Sendable (any Channel) throws -> Void)? = nil
  ) async throws {
    let settings = settings
    let directory = directory
    let log = log
    settings.histories?.observe(status)
    for address in settings.listen {
      do {
        let listener: PooledListener = try await PooledListener(
          on: .makeAddressResolvingHost(address.host, port: address.port), loops: acceptingLoops,
          reading: AdaptiveRecvByteBufferAllocator(minimum: 16 << 10, initial: 16 << 10, maximum: Limits.writeBytes)
        ) { [self] channel in
          settings.secure(channel, at: address) {
            try channel.pipeline.syncOperations.addHandler(
              PeerAcceptor(
                settings: settings, directory: directory, receiver: receiver,
                meter: { [self] in meter(of: $0) }, plainHTTP: plainHTTP, log: log
              ) { [weak self] in self?.answer($0) })
          }
        }
        listeners.withLock { $0.append(listener) }
      } catch {
        throw PeerNetworkError(
          "cannot listen for peers on \(address.host):\(address.port)", cause: error)
      }
    }
    try await loop.submit { [self] in
      peers.value.receiver = receiver
      adopt(directory.reachable)
    }.get()
  }

  public func update(_ roster: ClusterRoster) {
    directory.update(roster)
    loop.execute { [self] in adopt(directory.reachable) }
  }

  /// Somebody called, maybe one who isn't a member as far as this one knows: it must be answered, and can be now.
  private func answer(_ caller: NodeID) {
    loop.execute { [self] in
      adopt(directory.reachable)
      peers.value.links.first { $0.id == caller }?.perform { $0.connect() }
    }
  }

  /// Dials the members that are new or have moved, and lets go of those that have left. On the loop.
  private func adopt(_ roster: ClusterRoster) {
    guard let receiver = peers.value.receiver else { return }
    var kept: [PeerLink] = []
    // Replaying the log brings back the members of the history that this one was forked from.
    let leftBehind: [NodeID] = settings.histories?.with { $0.history.leftBehind } ?? []
    for member in roster.members where member.id != settings.member && !leftBehind.contains(member.id) {
      let addresses = member.peerURLs.compactMap(PeerAddress.init)
      if addresses.isEmpty { continue }
      if let link = peers.value.links.first(where: { $0.id == member.id }) {
        link.perform { $0.move(to: addresses) }
        kept.append(link)
        continue
      }
      let link = PeerLink(
        settings: settings, peer: member.id, addresses: addresses, meter: meter(of: member.id),
        loop: diallingLoops[peers.value.linksSoFar % diallingLoops.count], directory: directory, receiver: receiver,
        log: log)
      peers.value.linksSoFar += 1
      kept.append(link)
      link.perform { $0.connect() }
    }
    for link in peers.value.links where !kept.contains(where: { $0 === link }) {
      if roster.members.contains(where: { $0.id == link.id }) {
        link.perform { $0.stop() }
      } else {
        // It should still hear that it was removed.
        kept.append(link)
        let bound = NIOLoopBound((self, link), eventLoop: loop)
        loop.scheduleTask(in: Limits.removedGrace) {
          let (network, link) = bound.value
          // It may be a member again: what the log told at the start may not have been the newest.
          if network.directory.reachable.members.contains(where: { $0.id == link.id }) { return }
          link.perform { $0.stop() }
          network.keep(network.peers.value.links.filter { $0 !== link })
        }
      }
    }
    keep(kept)
  }

  private func keep(_ links: [PeerLink]) {
    let ids = Set(links.map(\.id))
    meters.withLock { $0 = $0.filter { ids.contains($0.key) } }
    peers.value.links = links
    self.links.withLock { $0 = links }
  }

  public func send(_ messages: [(to: NodeID, message: PeerMessage)]) {
    for link in links.withLock({ $0 }) { link.send(messages) }
  }

  /// Closes every connection.
  public func stop() async {
    for listener in listeners.withLock({ exchange(&$0, with: []) }) { await listener.close() }
    let stopping: [PeerLink]? = try? await loop.submit { [self] in
      defer { keep([]) }
      peers.value.receiver = nil
      return peers.value.links
    }.get()
    for link in stopping ?? [] { try? await link.loop.submit { link.stop() }.get() }
    for loop in acceptingLoops + diallingLoops { await loop.closeSockets() }
  }
}

/// Why the transport could not start.
public struct PeerNetworkError: MessageError, CustomStringConvertible {
  public var description: String
  public var cause: (any Error)?
  public init(_ description: String) { self.description = description }
}
