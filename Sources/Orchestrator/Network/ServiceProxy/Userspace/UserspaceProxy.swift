import Logging
import NIOCore
import NIOPosix

#if canImport(Glibc)
  import Glibc
#endif

/// Serves services without privilege: it listens itself, and passes on what comes.
///
/// ```
/// rules ──▶ Frontend.all: places and their targets ──▶ a listening socket each ──▶ a connection to a target
/// ```
///
/// Node ports are served at every address of this machine; a ClusterIP or an external address only where it is one
/// of this machine's (`ip address add` can make it so). Targets see this machine as their client. Connections live
/// apart from the sockets that took them, so no change of a service ends one.
public actor UserspaceProxy: RuleKeeper {
  enum Limits {
    /// How often it is tried again to listen where that failed: others leave ports, and machines get addresses.
    static let retry = Duration.seconds(30)
  }

  struct Server {
    var route: Route
    var channel: any Channel
  }

  private let group: any EventLoopGroup
  private let log: Logger
  private let connections: Allowance
  private let flows: Allowance
  private var frontends: [Frontend.Place: Frontend] = [:]
  private(set) var servers: [Frontend.Place: Server] = [:]
  /// Where nobody can be served, and why: each is told once.
  private var refusals: [Frontend.Place: String] = [:]
  /// By ``ServicePort/id``.
  private var affinities: [String: Route.SharedAffinity] = [:]
  /// The newest change; each begins when the one before it has ended.
  private var work: Task<Void, Never>?
  private var retrying: Task<Void, Never>?

  /// - Parameter openFiles: how many files and sockets the process may have open. Half of them are for TCP's
  ///   connections, which have two each, and a quarter for the clients of UDP: neither takes the other's.
  public init(
    openFiles: Int, group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton, log: Logger
  ) {
    self.group = group
    self.log = log
    let share = max(64, openFiles / 4)
    connections = Allowance(share)
    flows = Allowance(share)
  }

  /// Never throws: what can't be served is told in the log.
  public func apply(_ rules: RuleSet, after old: RuleSet?) async {
    frontends = Frontend.all(rules)
    affinities = affinities.filter { rules.ports[$0.key] != nil }
    await serve()
    if retrying == nil {
      retrying = Task { [weak self] in
        while (try? await Task.sleep(for: Limits.retry)) != nil {
          guard let self else { return }
          await self.serve(triesAgain: true)
        }
      }
    }
  }

  public func remove() async {
    retrying?.cancel()
    frontends = [:]
    await serve()
  }

  /// Where somebody is served now.
  var places: [Frontend.Place] { servers.keys.sorted() }

  private func serve(triesAgain: Bool = false) async {
    let task = Task { [work] in
      await work?.value
      await listen(triesAgain: triesAgain)
    }
    work = task
    await task.value
  }

  private func listen(triesAgain: Bool) async {
    refusals = refusals.filter { frontends[$0.key] != nil }
    // Ports are left before others are taken: a service may have changed from one address to all of them.
    for (place, server) in servers where frontends[place] == nil {
      servers[place] = nil
      try? await server.channel.close().get()
    }
    for (place, frontend) in frontends.sorted(by: { $0.key < $1.key }) {
      if let server = servers[place] {
        server.route.change(to: frontend)
      } else if triesAgain || refusals[place] == nil {
        await open(place, frontend)
      }
    }
  }

  /// A socket has closed. Where nobody wanted that it is opened anew: an answer that the kernel won't send closes one
  /// for datagrams.
  private func hasClosed(_ place: Frontend.Place) async {
    guard let server = servers[place], !server.channel.isActive else { return }
    servers[place] = nil
    await serve()
  }

  private func open(_ place: Frontend.Place, _ frontend: Frontend) async {
    // Also where nothing is to be remembered: that may change while the place is served.
    let affinity = affinities[frontend.service] ?? Route.SharedAffinity()
    affinities[frontend.service] = affinity
    let route = Route(frontend, affinity: affinity)
    do {
      let address = try SocketAddress(ipAddress: place.address, port: place.port)
      let channel =
        place.transport == .udp
        ? try await DatagramForwarder.listen(at: address, group: group, route: route, allowance: flows)
        : try await ConnectionForwarder(route: route, allowance: connections).listen(at: address, group: group)
      servers[place] = Server(route: route, channel: channel)
      refusals[place] = nil
      log.info("serving {service} at {address}", metadata: ["service": "\(frontend.name)", "address": "\(place)"])
      channel.closeFuture.whenComplete { [weak self] _ in
        Task { [weak self] in await self?.hasClosed(place) }
      }
    } catch {
      let reason = (error as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(error)"
      if refusals[place] != reason {
        log.warning(
          "not serving {service} at {address}: {reason}",
          metadata: ["service": "\(frontend.name)", "address": "\(place)", "reason": "\(reason)"])
      }
      refusals[place] = reason
    }
  }
}
