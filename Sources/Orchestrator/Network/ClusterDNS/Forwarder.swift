import DNS
import Logging
import NIOCore
import NIOPosix
import Synchronization

/// Resolves names outside the cluster: from its cache, or by the node's name servers or those of a stub domain.
final class Forwarder: Sendable {
  private enum Limits {
    /// Queries that wait for upstream servers at a time; more fail.
    static let pending: Int = 1_024
    /// How long a server gets before the next is asked.
    static let timeout: Duration = .seconds(2)
  }
  private typealias Datagram = AddressedEnvelope<ByteBuffer>

  private let resolver: NodeResolver
  /// The port of the servers in `resolv.conf`, which can't specify ports.
  private let port: Int
  private let group: any EventLoopGroup
  private let logger: Logger
  private let start: ContinuousClock.Instant = .now
  private let pending: Atomic<Int> = Atomic(0)
  private let cache: Mutex<DomainNameCache> = Mutex(DomainNameCache())
  /// Each name that none of its servers answered; only the newest waits.
  let unanswered: (stream: AsyncStream<String>, continuation: AsyncStream<String>.Continuation) =
    AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  private let health: Mutex<UpstreamHealth<SocketAddress>> = Mutex(UpstreamHealth())

  init(resolver: NodeResolver, port: Int, group: any EventLoopGroup, logger: Logger) {
    (self.resolver, self.port, self.group, self.logger) = (resolver, port, group, logger)
  }

  /// - Returns: nil where no server has answered.
  func forward(_ query: [UInt8], name: String, isStream: Bool) async -> [UInt8]? {
    let now = ContinuousClock.now - start
    let cached = cache.withLock { $0.response(to: query, now: now) }
    NameMetrics.countCacheLookUp(found: cached)
    if let cached { return cached }
    defer { pending.subtract(1, ordering: .relaxed) }
    guard pending.add(1, ordering: .relaxed).newValue <= Limits.pending else { return nil }
    let servers = servers(for: name)
    let plan = health.withLock { $0.plan(servers, now: now) }
    for server in plan.probes { Task { await exchange(DomainNameQuery.question("", .zone), with: server) } }
    // Use a random query id. A pod that chose the id could forge the response and poison the cache for all other pods.
    let own: [UInt8] = [.random(in: 0...255), .random(in: 0...255)] + query.dropFirst(2)
    for server in plan.order {
      guard var response = await exchange(own, with: server) else { continue }
      cache.withLock { [response] in $0.add(response, to: query, now: now) }
      let isTruncated = response.count > 2 && response[2] & 0x02 != 0
      if isStream, isTruncated, let whole = try? await askAtLength(server, own) { response = whole }
      return Array(query.prefix(2) + response.dropFirst(2))
    }
    unanswered.continuation.yield(name)
    return nil
  }

  /// Probes the servers that are now configured for a name.
  ///
  /// - Returns: their addresses if none of them answers; otherwise nothing.
  func silentServers(for name: String) async -> [String] {
    let servers: [SocketAddress] = servers(for: name)
    for server in servers where await exchange(DomainNameQuery.question("", .zone), with: server) != nil { return [] }
    return servers.compactMap(\.ipAddress)
  }

  private func servers(for name: String) -> [SocketAddress] {
    StubDomain.servers(for: name, among: resolver.stubDomains)
      ?? resolver.upstreams.compactMap { try? SocketAddress(ipAddress: $0, port: port) }
  }

  /// Asks over UDP, and records whether the server is alive. Any response counts, a refusal too.
  private func exchange(_ query: [UInt8], with server: SocketAddress) async -> [UInt8]? {
    let response = try? await ask(server, query)
    guard health.withLock({ $0.record(server, hasAnswered: response != nil) }) else { return response }
    logger.log(
      level: response == nil ? .warning : .info,
      response == nil ? "name server {server} doesn't answer" : "name server {server} answers again",
      metadata: ["server": .stringConvertible(server)])
    return response
  }

  /// Asks over TCP.
  private func askAtLength(_ server: SocketAddress, _ message: [UInt8]) async throws -> [UInt8]? {
    let channel = try await ClientBootstrap(group: group)
      .connectTimeout(TimeAmount(Limits.timeout))
      .connect(to: server) { channel in
        channel.eventLoop.makeCompletedFuture {
          try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
        }
      }
    return try await channel.executeThenClose { answers, questions in
      let timer = Task {
        try await Task.sleep(for: Limits.timeout)
        try await channel.channel.close()
      }
      defer { timer.cancel() }
      var framed = ByteBuffer(integer: UInt16(message.count))
      framed.writeBytes(message)
      try await questions.write(framed)
      var buffer = ByteBuffer()
      for try await piece in answers {
        buffer.writeImmutableBuffer(piece)
        guard let length = buffer.getInteger(at: buffer.readerIndex, as: UInt16.self) else { continue }
        if let answer = buffer.getBytes(at: buffer.readerIndex + 2, length: Int(length)) { return answer }
      }
      return nil
    }
  }

  private func ask(_ server: SocketAddress, _ message: [UInt8]) async throws -> [UInt8]? {
    let channel = try await DatagramBootstrap(group: group)
      // The client's query states the largest response that it accepts. NIO's default buffer would truncate the
      // response at 2 KiB.
      .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: NameServer.Limits.message))
      .connect(to: server) { channel in
        channel.eventLoop.makeCompletedFuture {
          try NIOAsyncChannel<Datagram, Datagram>(wrappingChannelSynchronously: channel)
        }
      }
    return try await channel.executeThenClose { answers, questions in
      let timer = Task {
        try await Task.sleep(for: Limits.timeout)
        try await channel.channel.close()
      }
      defer { timer.cancel() }
      try await questions.write(
        Datagram(
          remoteAddress: server,
          data: ByteBuffer(bytes: message)))
      for try await answer in answers {
        // Ignore a response with a different id: it answers another query.
        let bytes = Array(answer.data.readableBytesView)
        if bytes.prefix(2) == message.prefix(2) { return bytes }
      }
      return nil
    }
  }
}
