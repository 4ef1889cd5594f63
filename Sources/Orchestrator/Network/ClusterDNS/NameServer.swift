import DNS
import Glibc
import Linux
import Logging
import NIOCore
import NIOPosix
import Primitives
import Synchronization

/// Answers the node's pods when they ask for names: the cluster's own from the caches, others by asking the node's
/// own name servers.
///
/// It listens on the pods' gateway, over UDP and TCP, so that no packet leaves the node for a service's name. Other
/// processes may serve the same port (``SharedPort``), and the machine's own name server may have port 53
/// (``PortRedirect``).
final class NameServer: Sendable {
  enum Limits {
    /// Bytes of any message.
    static let message = 65_535
    /// SRV records whose targets' addresses are told along.
    static let additional = 32
    /// ExternalName Services that one answer follows; a longer chain is taken for a loop.
    static let aliases: Int = 8
    /// How long a client may keep a TCP connection without asking.
    static let idle: Duration = .seconds(30)
    /// How long after a failed start the next try comes.
    static let retry: Duration = .seconds(2)
    /// How long a server that leaves goes on with the questions that it has got.
    static let drain: Duration = .seconds(5)
    /// How long of that a client that has connected gets to send its question.
    static let lastQuestion: Duration = .milliseconds(500)
  }

  private typealias Datagram = AddressedEnvelope<ByteBuffer>
  private typealias Sockets = (stream: Int32, datagram: Int32)

  private let names: ClusterNames
  /// Fetches a service's endpoints where no cache has them; false where that failed.
  private let fetchEndpoints: @Sendable (_ namespace: String, _ name: String) async -> Bool
  /// Whom to ask for names that aren't the cluster's.
  let forwarder: Forwarder
  private let idleTimeout: Duration
  private let group: any EventLoopGroup
  private let logger: Logger
  /// The open TCP connections.
  private let connections = Mutex<[ObjectIdentifier: any Channel]>([:])

  init(
    _ names: ClusterNames, resolver: NodeResolver, upstreamPort: Int = 53, idleTimeout: Duration = Limits.idle,
    group: any EventLoopGroup, logger: Logger,
    fetchEndpoints: @escaping @Sendable (String, String) async -> Bool = { _, _ in true }
  ) {
    self.names = names
    self.fetchEndpoints = fetchEndpoints
    self.idleTimeout = idleTimeout
    self.group = group
    self.logger = logger
    forwarder = Forwarder(resolver: resolver, port: upstreamPort, group: group, logger: logger)
  }

  /// Serves until the task is cancelled, and then answers what it has received.
  ///
  /// - Parameter isServing: called whenever the port has been opened.
  func run(address: String, port: Int = 53, isServing: @Sendable () -> Void = {}) async {
    while !Task.isCancelled {
      do {
        if port == 53, let gateway = IPAddress(address), try await serve(behind: PortRedirect(gateway), isServing) {
          continue
        }
        let place = try SocketAddress(ipAddress: address, port: port)
        let sockets = try Self.open(place)
        isServing()
        try await serve(sockets, at: place)
      } catch {
        if Task.isCancelled { return }
        logger.warning(
          "cannot serve cluster DNS on {address}:{port}: {error}",
          metadata: ["port": "\(port)", "address": "\(address)", "error": "\(error)"])
        try? await Task.sleep(for: Limits.retry)
      }
    }
  }

  /// - Returns: false at once where the redirect can't be set up, such as without nftables.
  private func serve(behind redirect: PortRedirect, _ isServing: @Sendable () -> Void) async throws -> Bool {
    let place = try SocketAddress(ipAddress: "\(redirect.address)", port: PortRedirect.port)
    var opened: Sockets?
    do {
      opened = try Self.open(place)
      try await redirect.install()
    } catch {
      if let opened { for socket in [opened.stream, opened.datagram] { Glibc.close(socket) } }
      logger.warning(
        "cannot redirect cluster DNS to port {port}, so it must listen on port 53: {error}",
        metadata: ["port": "\(PortRedirect.port)", "error": "\(error)"])
      return false
    }
    isServing()
    if let opened { try await serve(opened, at: place, behind: redirect) }
    // The last server takes the rules along: a successor of an earlier release listens on port 53.
    if SharedPort.isUnused(place) { try? await PortRedirect.removeAll() }
    return true
  }

  private func serve(_ sockets: Sockets, at place: SocketAddress, behind redirect: PortRedirect? = nil) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await self.serveDatagrams(sockets.datagram, at: place) }
      group.addTask { try await self.serveConnections(sockets.stream) }
      if let redirect { group.addTask { await redirect.keep(logger: self.logger) } }
      do { try await group.next() } catch  where Task.isCancelled {}
      group.cancelAll()
    }
  }

  // MARK: Answering

  /// - Parameter isStream: whether the question came over TCP, where answers aren't cut.
  /// - Returns: nil for what is no question.
  func answer(_ message: [UInt8], isStream: Bool) async -> [UInt8]? {
    let (start, query) = (ContinuousClock.now, try? DomainNameQuery(message))
    let response: [UInt8]? =
      if let query { await answer(query, message, isStream: isStream) } else { DomainNameQuery.rejection(of: message) }
    guard let response else { return nil }
    NameMetrics.count(message, type: query?.type, response: response, isStream: isStream, after: .now - start)
    return response
  }

  private func answer(_ query: DomainNameQuery, _ message: [UInt8], isStream: Bool) async -> [UInt8] {
    let limit = isStream ? Limits.message : query.datagramLimit
    guard await knowsEndpoints(of: query.name) else { return query.answer([], .failed) }
    switch names.answer(query.name, query.type) {
    case .records([]): return query.answer([], authority: [names.zone], limit: limit)
    case .records(let records) where query.type == .service:
      return query.answer(records, additional: addresses(ofTargets: records), limit: limit)
    // Most clients take the first address, so each gets another order.
    case .records(let records): return query.answer(records.shuffled(), limit: limit)
    case .noSuchName: return query.answer([], .noSuchName, authority: [names.zone], limit: limit)
    case .unknown:
      return await forwarder.forward(message, name: query.name, isStream: isStream) ?? query.answer([], .failed)
    case .elsewhere(let alias):
      if query.type == .alias { return query.answer([alias], limit: limit) }
      // Clients look no further than this answer.
      guard let records = await follow(alias, query.type) else { return query.answer([], .failed) }
      return query.answer(records, limit: limit)
    }
  }

  private func knowsEndpoints(of name: String) async -> Bool {
    guard let service = names.serviceOfEndpoints(in: name) else { return true }
    return await fetchEndpoints(service.namespace, service.name)
  }

  private func addresses(ofTargets records: [DomainNameRecord]) -> [DomainNameRecord] {
    var known: Set<String> = []
    return records.prefix(Limits.additional).flatMap { record -> [DomainNameRecord] in
      guard case .service(let service) = record.content, known.insert(service.target).inserted,
        case .records(let addresses) = names.answer(service.target, .any)
      else { return [] }
      return addresses
    }
  }

  /// A chain of aliases, and the records at its end; nil for a loop.
  private func follow(_ alias: DomainNameRecord, _ type: DomainNameQuery.RecordType) async -> [DomainNameRecord]? {
    var chain = [alias]
    while chain.count <= Limits.aliases, case .alias(let target)? = chain.last?.content {
      guard await knowsEndpoints(of: target) else { return chain }
      switch names.answer(target, type) {
      case .records(let records): return chain + records.shuffled()
      case .noSuchName: return chain
      case .elsewhere(let next): chain.append(next)
      case .unknown: return chain + (await outsideAddresses(of: target, type)).shuffled()
      }
    }
    return nil
  }

  private func outsideAddresses(of name: String, _ type: DomainNameQuery.RecordType) async -> [DomainNameRecord] {
    let question = DomainNameQuery.question(name, type)
    guard let answer = await forwarder.forward(question, name: name, isStream: true),
      let addresses = try? DomainNameMessage.addresses(in: answer)
    else { return [] }
    return ClusterNames.records(name, addresses, type)
  }

  // MARK: Listening

  /// Both sockets, or neither.
  private static func open(_ place: SocketAddress) throws -> Sockets {
    let stream = try SharedPort.bind(place, isStream: true)
    let datagram = try SharedPort.bind(place, isStream: false)
    return (stream.release(), datagram.release())
  }

  /// Runs work that cancellation doesn't end at once.
  ///
  /// - Parameter leave: called on cancellation, to bring the work to its end. Says whether that is worth waiting for.
  private static func draining(
    _ work: @escaping @Sendable () async throws -> Void, leave: @Sendable () -> Bool
  ) async throws {
    let task = Task { try await work() }
    try await withTaskCancellationHandler {
      try await task.value
    } onCancel: {
      let time = leave() ? Limits.drain : .zero
      Task {
        try? await Task.sleep(for: time)
        task.cancel()
      }
    }
  }

  private func serveDatagrams(_ socket: Int32, at place: SocketAddress) async throws {
    // NIO closes its descriptor when it likes.
    let own = fcntl(socket, F_DUPFD_CLOEXEC, 0)
    defer { Glibc.close(own) }
    // The async form of `withBoundSocket` fails with "operation unsupported" in NIO 2.101.
    let wrapped = group.next().makePromise(of: NIOAsyncChannel<Datagram, Datagram>.self)
    let registered: EventLoopFuture<any Channel> = DatagramBootstrap(group: group)
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          wrapped.succeed(try NIOAsyncChannel<Datagram, Datagram>(wrappingChannelSynchronously: channel))
        }
      }
      .withBoundSocket(socket)
    registered.cascadeFailure(to: wrapped)
    let channel = try await wrapped.futureResult.get()
    try await Self.draining {
      try await channel.executeThenClose { questions, answers in
        try await withThrowingDiscardingTaskGroup { group in
          // Who claims to send from port 0 can't be answered, and to try would close the socket that serves all.
          for try await question in questions where question.remoteAddress.port != 0 {
            // The mark that `withdraw` puts behind the last question.
            if question.remoteAddress == place { break }
            group.addTask {
              let message = Array(question.data.readableBytesView)
              guard let answer = await self.answer(message, isStream: false) else { return }
              try? await answers.write(
                Datagram(remoteAddress: question.remoteAddress, data: ByteBuffer(bytes: answer)))
            }
          }
        }
      }
    } leave: {
      SharedPort.withdraw(own, from: place)
    }
  }

  private func serveConnections(_ socket: Int32) async throws {
    let listener = try await ServerBootstrap(group: group)
      .childChannelOption(.allowRemoteHalfClosure, value: true)
      .bind(socket) { channel in
        channel.eventLoop.makeCompletedFuture {
          try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
        }
      }
    try await Self.draining {
      try await listener.executeThenClose { connections in
        try await withThrowingDiscardingTaskGroup { group in
          for try await connection in connections {
            group.addTask { try? await self.serve(connection) }
          }
        }
      }
    } leave: {
      listener.channel.close(promise: nil)
      Task {
        try? await Task.sleep(for: Limits.lastQuestion)
        for channel in self.connections.withLock({ Array($0.values) }) { channel.close(mode: .input, promise: nil) }
      }
      return true
    }
  }

  /// Each message has its length before it, in two bytes.
  private func serve(_ connection: NIOAsyncChannel<ByteBuffer, ByteBuffer>) async throws {
    let id = ObjectIdentifier(connection.channel)
    connections.withLock { $0[id] = connection.channel }
    defer { connections.withLock { $0[id] = nil } }
    try await connection.executeThenClose { input, output in
      func startTimer() -> Scheduled<Void> {
        let channel = connection.channel
        return channel.eventLoop.scheduleTask(in: TimeAmount(idleTimeout)) { channel.close(promise: nil) }
      }
      var timer = startTimer()
      defer { timer.cancel() }
      var buffer = ByteBuffer()
      for try await piece in input {
        buffer.writeImmutableBuffer(piece)
        while let length = buffer.getInteger(at: buffer.readerIndex, as: UInt16.self),
          buffer.readableBytes >= 2 + Int(length)
        {
          buffer.moveReaderIndex(forwardBy: 2)
          let message = buffer.readBytes(length: Int(length)) ?? []
          // Only a whole query counts as activity. The time also runs while the client doesn't read.
          timer.cancel()
          guard let answer = await self.answer(message, isStream: true) else { return }
          timer = startTimer()
          var framed = ByteBuffer(integer: UInt16(answer.count))
          framed.writeBytes(answer)
          try await output.write(framed)
        }
        buffer.discardReadBytes()
      }
    }
  }
}
