import NIOCore
import NIOPosix

/// Takes UDP datagrams at one place; each client has a socket of its own to its target, so that answers find back.
final class DatagramForwarder: ChannelInboundHandler {
  typealias InboundIn = AddressedEnvelope<ByteBuffer>
  typealias OutboundOut = AddressedEnvelope<ByteBuffer>

  enum Limits {
    /// The longest datagram there is.
    static let datagram = 65_535
    /// How long a client that sends and gets nothing keeps its target; the kernel's own time for such flows.
    static let idle: TimeAmount = .seconds(120)
    /// How often idle flows are looked for.
    static let sweep: TimeAmount = .seconds(10)
  }

  private struct Flow {
    let target: ServicePort.Target
    let channel: EventLoopFuture<any Channel>
    var lastUse: NIODeadline
  }

  private let route: Route
  private let allowance: Allowance
  private var flows: [SocketAddress: Flow] = [:]
  private var context: ChannelHandlerContext?
  private var sweeping: RepeatedTask?

  private init(route: Route, allowance: Allowance) {
    self.route = route
    self.allowance = allowance
  }

  static func listen(
    at address: SocketAddress, group: any EventLoopGroup, route: Route, allowance: Allowance
  ) async throws -> any Channel {
    var bootstrap = DatagramBootstrap(group: group)
    if address.protocol == .inet6 { bootstrap = bootstrap.channelOption(.v6Only, value: 1) }
    return
      try await bootstrap
      .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: Limits.datagram))
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(DatagramForwarder(route: route, allowance: allowance))
        }
      }
      .bind(to: address).get()
  }

  func handlerAdded(context: ChannelHandlerContext) {
    self.context = context
    let forwarder = NIOLoopBound(self, eventLoop: context.eventLoop)
    sweeping = context.eventLoop.scheduleRepeatedTask(initialDelay: Limits.sweep, delay: Limits.sweep) { _ in
      forwarder.value.sweep()
    }
  }

  func handlerRemoved(context: ChannelHandlerContext) {
    self.context = nil
    sweeping?.cancel()
    for client in Array(flows.keys) { end(client) }
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    let datagram = unwrapInboundIn(data)
    let client = datagram.remoteAddress
    // There is no way to answer, and to try would close the socket.
    if client.port == 0 { return }
    if let flow = flows[client], !route.leads(to: flow.target) { end(client) }
    if flows[client] == nil { flows[client] = open(for: client) }
    guard let flow = flows[client] else { return }
    flows[client]?.lastUse = .now()
    flow.channel.assumeIsolated().whenComplete { result in
      switch result {
      // What the target refused came up as an error when more was sent, which has closed the socket.
      case .success(let channel) where !channel.isActive: self.fail(client)
      // What can't go at once is lost, as datagrams are.
      case .success(let channel) where !channel.isWritable: break
      case .success(let channel): channel.writeAndFlush(datagram.data, promise: nil)
      case .failure: self.fail(client)
      }
    }
  }

  /// - Returns: nil where the client has no target, or there are too many flows.
  private func open(for client: SocketAddress) -> Flow? {
    guard let context, let address = client.ipAddress, let target = route.candidates(for: address).first,
      let place = try? SocketAddress(ipAddress: target.address, port: target.port), allowance.take()
    else { return nil }
    let forwarder = NIOLoopBound(self, eventLoop: context.eventLoop)
    let channel = DatagramBootstrap(group: context.eventLoop)
      .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: Limits.datagram))
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(Answers(client: client, forwarder: forwarder.value))
        }
      }
      .connect(to: place)
    route.remember(target, for: address)
    return Flow(target: target, channel: channel, lastUse: .now())
  }

  fileprivate func answer(_ client: SocketAddress, _ data: ByteBuffer) {
    guard let context, context.channel.isWritable else { return }
    flows[client]?.lastUse = .now()
    context.writeAndFlush(wrapOutboundOut(AddressedEnvelope(remoteAddress: client, data: data)), promise: nil)
  }

  /// The target takes nothing: the client's next datagram goes to another, where there is one.
  fileprivate func fail(_ client: SocketAddress) {
    if let address = client.ipAddress { route.forget(address) }
    end(client)
  }

  private func end(_ client: SocketAddress) {
    guard let flow = flows.removeValue(forKey: client) else { return }
    allowance.giveBack()
    flow.channel.whenSuccess { $0.close(promise: nil) }
  }

  private func sweep() {
    let now = NIODeadline.now()
    for (client, flow) in flows where now - flow.lastUse > Limits.idle || !route.leads(to: flow.target) {
      end(client)
    }
  }
}

/// What a target answers one client.
private final class Answers: ChannelInboundHandler {
  typealias InboundIn = AddressedEnvelope<ByteBuffer>

  private let client: SocketAddress
  private let forwarder: DatagramForwarder

  init(client: SocketAddress, forwarder: DatagramForwarder) {
    self.client = client
    self.forwarder = forwarder
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    forwarder.answer(client, unwrapInboundIn(data).data)
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) { forwarder.fail(client) }
}
