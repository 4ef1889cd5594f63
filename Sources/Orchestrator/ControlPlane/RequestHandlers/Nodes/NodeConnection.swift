import HTTP1Client
import HTTPServer
import KubeAPI
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import NIOTLS
import PKI
import Synchronization
import TLSTrust

/// Requests from the API server to a node's port: HTTPS with the API server's client certificate.
///
/// ``NodeIdentity`` says what the node must show.
package final class NodeConnector: Sendable {
  enum Limits {
    static let connect: TimeAmount = .seconds(5)
    /// Addresses of one node that are tried.
    static let addresses: Int = 8
    /// From the request to the head of the answer.
    static let answer: TimeAmount = .seconds(30)
  }

  /// The same client certificate, with three opinions of the server's.
  private struct Contexts {
    /// Trusts the cluster's authority, and that of `--kubelet-certificate-authority`.
    let cluster: TLSContext
    /// Trusts the latter alone; nil without the flag.
    let kubelets: TLSContext?
    let unverified: TLSContext

    init(_ credential: ClusterPKI.Credential, _ authority: String, _ options: KubeletOptions) throws {
      func context(trusting authorities: String?) throws -> TLSContext {
        var configuration: TLSConfiguration = .client(verifies: false)
        if let authorities {
          configuration.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(Array(authorities.utf8)))
          // `NodeIdentity` checks the name.
          configuration.certificateVerification = .noHostnameVerification
        }
        try configuration.present(certificate: credential.certificatePEM, key: credential.keyPEM)
        return try TLSContext(configuration)
      }
      cluster = try context(trusting: authority + "\n" + (options.authorityPEM ?? ""))
      kubelets = try options.authorityPEM.map(context)
      unverified = try context(trusting: nil)
    }
  }

  private let contexts: Mutex<Contexts>
  private let options: KubeletOptions
  let group: MultiThreadedEventLoopGroup

  package init(
    credential: ClusterPKI.Credential, authority: String, options: KubeletOptions = KubeletOptions(),
    group: MultiThreadedEventLoopGroup
  ) throws {
    contexts = Mutex(try Contexts(credential, authority, options))
    self.options = options
    self.group = group
  }

  /// Shows nodes another certificate from now on.
  package func replaceCredential(by credential: ClusterPKI.Credential, authority: String) throws {
    let new = try Contexts(credential, authority, options)
    contexts.withLock { $0 = new }
  }

  /// Where a node listens, from its status.
  package struct Address: Sendable, Equatable {
    var name: String
    var host: String
    var port: Int
    /// Its IP addresses in the preferred order, `host` first; empty where `host` is a name.
    var candidates: [SocketAddress]
    /// Whether the node says that it runs another runtime than Martlet's. One that says nothing counts as ours.
    var isKubelet: Bool
    /// Whether the node declares that it speaks kubectl's WebSocket protocols.
    var hasWebSockets: Bool
    /// The hash of the key of a certificate that the node has signed itself.
    var servingKey: String?

    var urlHost: String { host.contains(":") ? "[\(host)]" : host }

    /// - Returns: nil where the node hasn't told.
    init?(node: Value, preferring types: [String] = KubeletOptions().preferredAddressTypes) {
      let addresses = node["status"]["addresses"].elements
      let hosts = types.flatMap { type in addresses.filter { $0["type"].string == type } }
        .compactMap { $0["address"].string }
      guard let name = node["metadata"]["name"].string, let host = hosts.first,
        let port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].int,
        (1...65_535).contains(port)
      else { return nil }
      self.name = name
      self.host = host
      self.port = port
      let parsed = hosts.prefix(Limits.addresses).map { try? SocketAddress(ipAddress: $0, port: port) }
      candidates = parsed[0] == nil ? [] : parsed.compactMap { $0 }
      isKubelet = NodeView(node).hasMartletAgent == false
      hasWebSockets = node["status"]["declaredFeatures"].strings.contains("ExtendWebSocketsToKubelet")
      servingKey = node["metadata"]["annotations"][CertificateText.servingKeyAnnotation].string
    }
  }

  package func address(of node: Value) -> Address? { Address(node: node, preferring: options.preferredAddressTypes) }

  /// How a node's certificate is verified, and what it must say; nil for anything.
  func trust(in address: Address) -> (context: TLSContext, identity: NodeIdentity?) {
    let contexts = contexts.withLock { $0 }
    if address.isKubelet {
      guard let verifying = contexts.kubelets else { return (contexts.unverified, nil) }
      return (verifying, .host(address.host))
    }
    if let key = address.servingKey, contexts.kubelets == nil { return (contexts.unverified, .key(hash: key)) }
    return (contexts.cluster, .subject(node: address.name))
  }

  /// Sends a GET and waits for the head of the answer.
  func get(_ uri: String, from address: Address) async throws -> NodeAnswer {
    var head = HTTPRequestHead(version: .http1_1, method: .GET, uri: uri)
    head.headers.add(name: "Host", value: address.urlHost)
    head.headers.add(name: "User-Agent", value: "martlet-apiserver")
    return try await send(head, to: address)
  }

  /// Sends a request and waits for the head of the answer.
  ///
  /// - Parameter body: what follows the head, which tells its length, or that it comes in chunks; nil for nothing.
  func send(
    _ head: HTTPRequestHead, body: StreamedBody? = nil, timeout: TimeAmount = Limits.answer, to address: Address
  ) async throws -> NodeAnswer {
    let answer = NodeAnswer()
    let (context, identity) = trust(in: address)
    let loop = group.next()
    let channel = try await ClientBootstrap(group: loop)
      .trying(address.candidates, on: loop)
      .connectTimeout(Limits.connect)
      .channelOption(.tcpOption(.tcp_nodelay), value: 1)
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          let pipeline = channel.pipeline.syncOperations
          try pipeline.addHandlers(context.clientHandlers(for: nil))
          try pipeline.addHTTPClientHandlers()
          try pipeline.addHandler(
            NodeExchange(head, body: body, node: identity, answer: answer))
        }
      }
      .connect(host: address.host, port: address.port).get()
    answer.attach(channel)
    let timer = channel.eventLoop.scheduleTask(in: timeout) { channel.close(promise: nil) }
    defer { timer.cancel() }
    try await answer.waitForHead()
    return answer
  }
}

/// A node's answer: its head, and its body piece by piece.
///
/// The connection is read only as pieces are taken, so a slow client of the API server slows the node
/// down instead of filling memory.
final class NodeAnswer: Sendable {
  struct Head: Sendable {
    var status: Int
    var fields: HTTPFields
    var contentType: String { fields["Content-Type"] ?? "text/plain" }
  }

  private struct State {
    var channel: (any Channel)?
    var head: Head?
    var pieces: [[UInt8]] = []
    var end: Result<Void, any Error>?
    var headWaiter: CheckedContinuation<Void, any Error>?
    var reader: CheckedContinuation<[UInt8]?, any Error>?
  }
  private let state = Mutex(State())

  var head: Head { state.withLock { $0.head } ?? Head(status: 502, fields: [:]) }

  fileprivate func attach(_ channel: any Channel) { state.withLock { $0.channel = channel } }

  fileprivate func waitForHead() async throws {
    try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        let ready: Result<Void, any Error>? = state.withLock { state in
          if state.head != nil { return .success(()) }
          if let end = state.end {
            return .failure(Self.failure(of: end))
          }
          state.headWaiter = continuation
          return nil
        }
        if let ready { continuation.resume(with: ready) }
      }
    } onCancel: {
      close()
    }
  }

  private static func failure(of end: Result<Void, any Error>) -> any Error {
    if case .failure(let error) = end { return error }
    return HTTPServerError(.connectionClosed, "the node closed the connection without an answer")
  }

  /// The next piece of the body; nil at its end.
  func next() async throws -> [UInt8]? {
    try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        let (ready, channel) = state.withLock {
          state -> (Result<[UInt8]?, any Error>?, (any Channel)?) in
          if !state.pieces.isEmpty { return (.success(state.pieces.removeFirst()), nil) }
          if let end = state.end { return (end.map { nil }, nil) }
          state.reader = continuation
          return (nil, state.channel)
        }
        if let ready { continuation.resume(with: ready) } else { channel?.read() }
      }
    } onCancel: {
      close()
    }
  }

  func close() { state.withLock { $0.channel }?.close(promise: nil) }

  fileprivate func begin(_ head: Head) {
    let waiter = state.withLock { state in
      state.head = head
      defer { state.headWaiter = nil }
      return state.headWaiter
    }
    waiter?.resume()
  }

  fileprivate func add(_ piece: [UInt8]) {
    let reader = state.withLock { state in
      defer { state.reader = nil }
      if state.reader == nil { state.pieces.append(piece) }
      return state.reader
    }
    reader?.resume(returning: piece)
  }

  fileprivate func finish(_ end: Result<Void, any Error>) {
    let (waiter, reader) = state.withLock { state in
      if state.end == nil { state.end = end }
      defer {
        state.headWaiter = nil
        state.reader = nil
      }
      return (state.headWaiter, state.reader)
    }
    waiter?.resume(throwing: Self.failure(of: end))
    reader?.resume(with: end.map { nil })
  }
}

/// One request on one connection.
private final class NodeExchange: ChannelInboundHandler {
  typealias InboundIn = HTTPClientResponsePart
  typealias OutboundOut = HTTPClientRequestPart

  private let request: HTTPRequestHead
  private let body: StreamedBody?
  private let node: NodeIdentity?
  private let answer: NodeAnswer

  init(_ request: HTTPRequestHead, body: StreamedBody?, node: NodeIdentity?, answer: NodeAnswer) {
    self.request = request
    self.body = body
    self.node = node
    self.answer = answer
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    context.fireUserInboundEventTriggered(event)
    guard case .handshakeCompleted? = event as? TLSUserEvent else { return }
    if let failure = node?.failure(at: context) {
      answer.finish(.failure(failure))
      context.close(promise: nil)
      return
    }
    guard let body else {
      context.write(wrapOutboundOut(.head(request)), promise: nil)
      return context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }
    context.writeAndFlush(wrapOutboundOut(.head(request)), promise: nil)
    body.send(to: context.channel)
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    switch unwrapInboundIn(data) {
    case .head(let head):
      // From here on, the reader of the body says when to read.
      context.channel.setOption(.autoRead, value: false).whenComplete { _ in }
      answer.begin(
        NodeAnswer.Head(
          status: Int(head.status.code),
          fields: HTTPFields(head.headers.map { HTTPFields.Field(name: $0.name, value: $0.value) })))
    case .body(let buffer): answer.add(Array(buffer.readableBytesView))
    case .end:
      answer.finish(.success(()))
      context.close(promise: nil)
    }
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    context.fireChannelReadComplete()
  }

  func channelInactive(context: ChannelHandlerContext) {
    answer.finish(
      .failure(HTTPServerError(.connectionClosed, "the node closed the connection")))
    context.fireChannelInactive()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    answer.finish(.failure(error))
    context.close(promise: nil)
  }
}
