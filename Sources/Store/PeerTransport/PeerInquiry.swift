import Glibc
import NIOCore
import NIOPosix
import Primitives
import Replica
import TLSTrust

/// Asks a running cluster who its members are: the first step of a member that joins.
public enum PeerInquiry {
  /// Asks the member that listens at one of `urls`, one after the other, until one answers.
  ///
  /// - Parameter isOptional: whether the caller goes on without an answer, and so doesn't wait for a slow member.
  /// - Throws: `PeerNetworkError` that names every URL and why it gave no answer.
  public static func ask(
    _ urls: [String], security: PeerNetwork.Security? = nil, isOptional: Bool = false
  ) async throws -> (cluster: UInt64, roster: ClusterRoster) {
    var reasons: [String] = []
    for url in urls {
      guard let address = PeerAddress(url) else {
        reasons.append("\(url): not a URL of a scheme, host and port")
        continue
      }
      do {
        if let answer = try await ask(
          address, security, within: isOptional ? Limits.connectTimeout : Limits.longestHandshake)
        {
          return answer
        }
        reasons.append("\(url): \(await diagnose(address, security) ?? "no answer")")
      } catch {
        reasons.append("\(url): \(error)")
      }
    }
    throw PeerNetworkError(
      "could not get the member list from any peer (\(reasons.joined(separator: "; ")))")
  }

  /// Asks the members at all `urls` at once, and returns the member lists of those that answer in time.
  public static func askAll(
    _ urls: [String], security: PeerNetwork.Security?, timeout: Duration
  ) async -> [ClusterRoster] {
    await withTaskGroup(of: ClusterRoster?.self) { group in
      for address in urls.compactMap(PeerAddress.init) {
        group.addTask { try? await ask(address, security, within: .init(timeout))?.roster }
      }
      return await group.reduce(into: []) { lists, list in if let list { lists.append(list) } }
    }
  }

  /// Asks a member to commit a barrier for a repair: see `ClusterPosition`.
  ///
  /// - Returns: nil if the member runs a release that can't.
  public static func barrier(
    at url: String, security: PeerNetwork.Security?, admission: PeerNetwork.Admission?, timeout: Duration
  ) async throws -> ClusterPosition? {
    guard let address = PeerAddress(url) else { throw PeerNetworkError("not a URL of a scheme, host and port") }
    let request: String =
      "POST \(ClusterPosition.barrierPath) HTTP/1.1\r\nHost: \(address)\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    let admission: PeerNetwork.Admission? = address.isSecured ? nil : admission
    // Before and after: an impostor could hold the port until the member has it again, or from when it lets go.
    try admission?.dialled(address.host, address.port)
    let answer: [UInt8] = try await exchange(
      ByteBuffer(string: request), with: address, security, within: .init(timeout))
    try admission?.dialled(address.host, address.port)
    if answer.starts(with: "HTTP/1.1 404".utf8) { return nil }
    if answer.starts(with: "HTTP/1.1 503".utf8) { throw PeerNetworkError("the member has no majority behind it") }
    guard let gap = answer.firstRange(of: "\r\n\r\n".utf8),
      let position = ClusterPosition(decoding: Array(answer[gap.upperBound...]))
    else { throw PeerNetworkError("no answer") }
    return position
  }

  /// Shows a member a standing, and returns its own; nil if it is down, or runs a release that has none.
  public static func standing(
    at url: String, showing own: MemberStanding, security: PeerNetwork.Security?, timeout: Duration
  ) async -> MemberStanding? {
    let hello: PeerHello = PeerHello(
      cluster: own.identity.cluster, from: own.identity.member, to: NodeID(0), standing: own)
    var request: ByteBuffer = ByteBuffer()
    hello.write(into: &request)
    guard let address = PeerAddress(url),
      let answer = try? await exchange(request, with: address, security, within: .init(timeout))
    else { return nil }
    return try? PeerAnswer.read(ByteBuffer(bytes: answer), to: hello)?.standing
  }

  /// Asks a member where its log ends; nil if it is down, is being repaired, or runs a release that doesn't say.
  public static func logEnd(at url: String, security: PeerNetwork.Security?) async -> LogReport? {
    guard let address = PeerAddress(url) else { return nil }
    let request: String = "GET \(LogReport.path) HTTP/1.1\r\nHost: \(address)\r\nConnection: close\r\n\r\n"
    guard let answer = try? await exchange(ByteBuffer(string: request), with: address, security),
      answer.starts(with: "HTTP/1.1 200".utf8), let gap = answer.firstRange(of: "\r\n\r\n".utf8)
    else { return nil }
    return LogReport(text: String(decoding: answer[gap.upperBound...], as: UTF8.self))
  }

  /// What listens at an address that gave no answer to a hello; nil if it doesn't speak HTTP either.
  static func diagnose(_ address: PeerAddress, _ security: PeerNetwork.Security?) async -> String? {
    // etcd's members answer this path for each other.
    let request = "GET /raft/probing HTTP/1.1\r\nHost: \(address)\r\nConnection: close\r\n\r\n"
    guard let bytes = try? await exchange(ByteBuffer(string: request), with: address, security),
      bytes.starts(with: "HTTP/".utf8)
    else { return nil }
    if String(decoding: bytes, as: UTF8.self).firstRange(of: #""OK":true"#) != nil {
      return "this is an etcd member, which can't be in one cluster with Martlet; see 'martlet util import'"
    }
    // A member answers HTTP too, and may have started since the hello.
    guard (try? await ask(address, security, within: Limits.connectTimeout)) == nil else { return nil }
    return "the URL answers HTTP, not the peer protocol; use a TCP proxy, not an HTTP proxy"
  }

  /// Sends a request, and returns what comes until the other end hangs up or the time is over.
  private static func exchange(
    _ request: ByteBuffer, with address: PeerAddress, _ security: PeerNetwork.Security?,
    within timeout: TimeAmount = Limits.connectTimeout
  ) async throws -> [UInt8] {
    let group = MultiThreadedEventLoopGroup.singleton
    let promise = group.any().makePromise(of: [UInt8].self)
    do {
      var bootstrap: ClientBootstrap = ClientBootstrap(group: group)
      if let source = security?.source { bootstrap = bootstrap.bind(to: source) }
      let channel =
        try await bootstrap
        .connectTimeout(min(Limits.connectTimeout, timeout))
        .channelInitializer { channel in
          channel.eventLoop.makeCompletedFuture {
            _ = try security?.dialled(channel, address.host, address.port, address.isSecured)
            try channel.pipeline.syncOperations.addHandler(InquiryHandler(request, promise))
          }
        }
        .connect(host: address.host, port: address.port).get()
      channel.eventLoop.scheduleTask(in: timeout) { channel.close(promise: nil) }
    } catch let error as NIOConnectionError {
      promise.fail(PeerNetworkError(ConnectionFailureText.describe(error)))
    } catch {
      promise.fail(error)
    }
    return try await promise.futureResult.get()
  }

  /// Nil if the address accepts the connection, but doesn't answer as a member does.
  private static func ask(
    _ address: PeerAddress, _ security: PeerNetwork.Security?, within timeout: TimeAmount
  ) async throws -> (cluster: UInt64, roster: ClusterRoster)? {
    var hello = ByteBuffer()
    PeerHello.inquiry.write(into: &hello)
    let answer = try await exchange(hello, with: address, security, within: timeout)
    if answer.isEmpty || answer.starts(with: "HTTP/".utf8) { return nil }
    guard answer.first == 0 else { throw PeerNetworkError("refused") }
    let bytes = Array(answer.dropFirst())
    return try bytes.withUnsafeBytes { bytes in
      var reader = ByteReader(bytes)
      let cluster: UInt64 = try reader.read()
      let length: UInt32 = try reader.read()
      guard length <= Limits.rosterBytes, Int(length) == reader.remaining else {
        throw PeerNetworkError("the response has the wrong length")
      }
      return (cluster, try ClusterRoster(decoding: try reader.readBytes(Int(length))))
    }
  }
}

/// Sends a request and collects the answer until the other end hangs up.
private final class InquiryHandler: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  private let request: ByteBuffer
  private let promise: EventLoopPromise<[UInt8]>
  private var received: [UInt8] = []

  init(_ request: ByteBuffer, _ promise: EventLoopPromise<[UInt8]>) {
    self.request = request
    self.promise = promise
  }

  func channelActive(context: ChannelHandlerContext) { context.writeAndFlush(NIOAny(request), promise: nil) }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    received += unwrapInboundIn(data).readableBytesView
    if received.count > Int(Limits.rosterBytes) + 13 { context.close(promise: nil) }
  }

  func channelInactive(context: ChannelHandlerContext) { promise.succeed(received) }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    context.close(promise: nil)
  }
}
