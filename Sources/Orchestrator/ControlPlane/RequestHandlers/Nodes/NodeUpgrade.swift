import HTTP1Client
import HTTPServer
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import NIOTLS
import TLSTrust

/// What a node says to a request to leave HTTP.
enum NodeUpgradeAnswer: Sendable {
  /// The head of its 101, and the connection.
  case upgraded(HTTPFields, ByteStream)
  case refused(status: Int, text: String)

  /// The same answer for the client. After an upgrade the two connections are joined.
  var response: HTTPResponse {
    switch self {
    case .refused(let status, let text):
      HTTPResponse(status: status, fields: ["Content-Type": "text/plain"], body: .bytes(Array(text.utf8)))
    case .upgraded(let fields, let backend):
      HTTPResponse(
        status: 101, fields: fields, body: .upgrade(.bytes) { client in await ByteStream.join(client, backend) })
    }
  }
}

extension NodeConnector {
  /// Sends a client's upgrade request on to a node.
  ///
  /// - Parameters:
  ///   - fields: what is asked for instead of the client's protocols; nil for those.
  ///   - uri: path and query at the node.
  func upgrade(
    _ request: HTTPRequest, fields: HTTPFields?, uri: String, to address: Address
  ) async throws -> NodeUpgradeAnswer {
    var head = HTTPRequestHead(
      version: .http1_1, method: HTTPMethod(rawValue: request.method), uri: uri)
    head.headers.add(name: "Host", value: address.urlHost)
    head.headers.add(name: "User-Agent", value: "martlet-apiserver")
    head.headers.add(name: "Connection", value: "Upgrade")
    // Only what the upgrade itself needs: the client's credentials are not the node's to see.
    for field in (fields ?? request.fields).fields {
      let name = field.name.lowercased()
      if name == "upgrade" || name.hasPrefix("sec-websocket-")
        || name == "x-stream-protocol-version"
      {
        head.headers.add(name: field.name, value: field.value)
      }
    }
    if request.method == "POST" { head.headers.add(name: "Content-Length", value: "0") }
    return try await upgrade(head, to: address)
  }

  func upgrade(_ head: HTTPRequestHead, to address: Address) async throws -> NodeUpgradeAnswer {
    let (context, identity) = trust(in: address)
    return try await Self.upgrade(
      head, host: address.host, port: address.port, tls: context, node: identity, candidates: address.candidates,
      group: group)
  }

  /// Asks a server to leave HTTP.
  ///
  /// - Parameters:
  ///   - tls: nil for a connection in the clear.
  ///   - serverName: the name that the server's certificate must have; nil where `tls` asks for none.
  ///   - node: whose certificate the server must show; nil for any that `tls` takes.
  ///   - candidates: addresses to try instead of `host`.
  static func upgrade(
    _ head: HTTPRequestHead, host: String, port: Int, tls: TLSContext?, serverName: String? = nil,
    node: NodeIdentity?, candidates: [SocketAddress] = [], group: MultiThreadedEventLoopGroup
  ) async throws -> NodeUpgradeAnswer {
    // The answer may come or fail at any time from here on.
    let loop = group.next()
    let promise = loop.makePromise(of: NodeUpgradeAnswer.self)
    let channel: any Channel
    do {
      channel = try await ClientBootstrap(group: loop)
        .trying(candidates, on: loop)
        .connectTimeout(Limits.connect)
        .channelOption(.tcpOption(.tcp_nodelay), value: 1)
        .channelOption(.socketOption(.so_keepalive), value: 1)
        .channelInitializer { channel in
          channel.eventLoop.makeCompletedFuture {
            let pipeline = channel.pipeline.syncOperations
            if let tls { try pipeline.addHandlers(tls.clientHandlers(for: serverName)) }
            let encoder = HTTPRequestEncoder()
            let decoder = ByteToMessageHandler(
              HTTPResponseDecoder(leftOverBytesStrategy: .forwardBytes))
            try pipeline.addHandler(LateEnd())
            try pipeline.addHandler(encoder)
            try pipeline.addHandler(decoder)
            try pipeline.addHandler(
              NodeUpgrade(head, isSecure: tls != nil, node: node, promise: promise) { context in
                context.pipeline.syncOperations.removeHandler(encoder, promise: nil)
                context.pipeline.syncOperations.removeHandler(decoder, promise: nil)
              })
          }
        }
        .connect(host: host, port: port).get()
    } catch {
      promise.fail(error)
      throw error
    }
    let timer = loop.scheduleTask(in: Limits.answer) { channel.close(promise: nil) }
    defer { timer.cancel() }
    return try await promise.futureResult.get()
  }
}

/// Tells of a connection's end when all that came before it has been dealt with.
///
/// NIO's decoder leaves the pipeline a moment after it was asked to, and only then hands on what stands behind the answer.
/// If it hears of the end before, it drops those bytes: a server that has little to say and leaves would not be heard.
private final class LateEnd: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer

  func channelInactive(context: ChannelHandlerContext) {
    let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
    context.eventLoop.execute { bound.value.fireChannelInactive() }
  }
}

/// One upgrade on one connection.
private final class NodeUpgrade: ChannelInboundHandler, RemovableChannelHandler {
  typealias InboundIn = HTTPClientResponsePart
  typealias OutboundOut = HTTPClientRequestPart

  /// The part of a refusal that is passed on.
  private static let textBytes = 16_384

  private let request: HTTPRequestHead
  private let isSecure: Bool
  private let node: NodeIdentity?
  private let promise: EventLoopPromise<NodeUpgradeAnswer>
  private let removeHTTP: (ChannelHandlerContext) -> Void
  private var head: HTTPResponseHead?
  private var text: [UInt8] = []
  private var isAnswered = false

  init(
    _ request: HTTPRequestHead, isSecure: Bool, node: NodeIdentity?, promise: EventLoopPromise<NodeUpgradeAnswer>,
    removeHTTP: @escaping (ChannelHandlerContext) -> Void
  ) {
    self.request = request
    self.isSecure = isSecure
    self.node = node
    self.promise = promise
    self.removeHTTP = removeHTTP
  }

  func channelActive(context: ChannelHandlerContext) {
    context.fireChannelActive()
    if !isSecure { send(context) }
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    context.fireUserInboundEventTriggered(event)
    guard case .handshakeCompleted? = event as? TLSUserEvent else { return }
    if let failure = node?.failure(at: context) { return fail(context, failure) }
    send(context)
  }

  private func send(_ context: ChannelHandlerContext) {
    context.write(wrapOutboundOut(.head(request)), promise: nil)
    context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    switch unwrapInboundIn(data) {
    case .head(let head): self.head = head
    case .body(let buffer):
      if text.count < Self.textBytes { text += buffer.readableBytesView }
    case .end:
      guard let head, !isAnswered else { return }
      isAnswered = true
      guard head.status == .switchingProtocols else {
        promise.succeed(
          .refused(
            status: Int(head.status.code), text: String(decoding: text, as: UTF8.self)))
        return context.close(promise: nil)
      }
      var fields = HTTPFields()
      for header in head.headers where header.name.lowercased() != "date" {
        fields.append(header.name, header.value)
      }
      do {
        let stream = try ByteStream.attach(to: context.channel)
        removeHTTP(context)
        context.pipeline.syncOperations.removeHandler(self, promise: nil)
        promise.succeed(.upgraded(fields, stream))
      } catch {
        promise.fail(error)
        context.close(promise: nil)
      }
    }
  }

  private func fail(_ context: ChannelHandlerContext, _ error: any Error) {
    if !isAnswered { promise.fail(error) }
    isAnswered = true
    context.close(promise: nil)
  }

  func channelInactive(context: ChannelHandlerContext) {
    fail(context, HTTPServerError(.connectionClosed, "the node closed the connection"))
    context.fireChannelInactive()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) { fail(context, error) }
}
