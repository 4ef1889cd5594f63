import NIOCore
import NIOPosix

#if canImport(Glibc)
  import Glibc
#endif

/// Takes TCP connections at one place, and joins each with one to a target.
struct ConnectionForwarder: Sendable {
  enum Limits {
    /// Connections that wait to be taken.
    static let backlog: Int32 = 1_024
    /// How long a target gets to take a connection before the next is tried.
    static let patience: TimeAmount = .seconds(2)
  }

  let route: Route
  let allowance: Allowance

  func listen(at address: SocketAddress, group: any EventLoopGroup) async throws -> any Channel {
    var bootstrap = ServerBootstrap(group: group)
    if address.protocol == .inet6 { bootstrap = bootstrap.serverChannelOption(.v6Only, value: 1) }
    return
      try await bootstrap
      .serverChannelOption(.backlog, value: Limits.backlog)
      .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      // What a client sends waits in the kernel until somebody can have it.
      .childChannelOption(.autoRead, value: false)
      .childChannelOption(.allowRemoteHalfClosure, value: true)
      .childChannelOption(.socketOption(.so_keepalive), value: 1)
      .childChannelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(Welcome(forwarder: self))
        }
      }
      .bind(to: address).get()
  }

  /// Finds a target for a client that has come, and keeps what the client sends until there is one.
  ///
  /// Once a client has ended its half the channel reads all that came before, whatever `autoRead` says.
  private final class Welcome: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    private let forwarder: ConnectionForwarder
    private var context: ChannelHandlerContext?
    private var isWaiting = true
    private var early: [ByteBuffer] = []
    private var hasEnded = false

    init(forwarder: ConnectionForwarder) { self.forwarder = forwarder }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelActive(context: ChannelHandlerContext) {
      context.fireChannelActive()
      let channel = context.channel
      guard forwarder.allowance.take() else { return channel.abort() }
      channel.closeFuture.whenComplete { [allowance = forwarder.allowance] _ in allowance.giveBack() }
      guard let client = channel.remoteAddress?.ipAddress else { return channel.abort() }
      forwarder.connect(channel, self, client, forwarder.route.candidates(for: client)[...])
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      if isWaiting { early.append(unwrapInboundIn(data)) } else { context.fireChannelRead(data) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
      if isWaiting, case .inputClosed? = event as? ChannelEvent {
        hasEnded = true
      } else {
        context.fireUserInboundEventTriggered(event)
      }
    }

    /// There is a target now: its relay gets what was kept.
    func end() {
      isWaiting = false
      guard let context else { return }
      for data in early { context.fireChannelRead(wrapInboundOut(data)) }
      early = []
      context.fireChannelReadComplete()
      if hasEnded { context.fireUserInboundEventTriggered(ChannelEvent.inputClosed) }
    }
  }

  /// On the client's event loop, where the target's connection then lives too.
  private func connect(
    _ front: any Channel, _ welcome: Welcome, _ client: String, _ candidates: ArraySlice<ServicePort.Target>
  ) {
    guard front.isActive, let target = candidates.first,
      let address = try? SocketAddress(ipAddress: target.address, port: target.port)
    else { return front.abort() }
    ClientBootstrap(group: front.eventLoop)
      .connectTimeout(Limits.patience)
      .channelOption(.autoRead, value: false)
      .channelOption(.allowRemoteHalfClosure, value: true)
      .channelOption(.socketOption(.so_keepalive), value: 1)
      .connect(to: address)
      .assumeIsolated()
      .whenComplete { result in
        switch result {
        case .success(let back):
          route.remember(target, for: client)
          Relay.join(front, back)
          route.track(front, to: target)
          welcome.end()
        case .failure: connect(front, welcome, client, candidates.dropFirst().drop(while: route.hasLost))
        }
      }
  }
}

/// One of two connections that are joined: what comes in here goes out there, and ends there as it ended here.
///
/// It reads no faster than the other side writes. Both live on one event loop.
private final class Relay: ChannelDuplexHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  /// The other side's; nil once this one or that one has ended.
  private var peer: Relay?
  private var context: ChannelHandlerContext?
  private var isReadDue = false
  private var isBroken = false

  static func join(_ front: any Channel, _ back: any Channel) {
    let first = Relay()
    let second = Relay()
    do {
      guard front.isActive, back.isActive else { throw ChannelError.alreadyClosed }
      try front.pipeline.syncOperations.addHandler(first)
      try back.pipeline.syncOperations.addHandler(second)
    } catch {
      front.abort()
      back.abort()
      return
    }
    first.peer = second
    second.peer = first
    // Fails only for a connection that has ended, which its relay has seen.
    _ = front.setOption(.autoRead, value: true)
    _ = back.setOption(.autoRead, value: true)
  }

  func handlerAdded(context: ChannelHandlerContext) { self.context = context }

  func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

  func read(context: ChannelHandlerContext) {
    if peer?.context?.channel.isWritable ?? true {
      context.read()
    } else {
      isReadDue = true
    }
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    peer?.context?.write(data, promise: nil)
  }

  func channelReadComplete(context: ChannelHandlerContext) { peer?.context?.flush() }

  func channelWritabilityChanged(context: ChannelHandlerContext) {
    guard context.channel.isWritable, let peer, peer.isReadDue else { return }
    peer.isReadDue = false
    peer.context?.read()
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if case .inputClosed? = event as? ChannelEvent { peer?.finish(.output) }
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    isBroken = true
    context.channel.abort()
  }

  func channelInactive(context: ChannelHandlerContext) {
    guard let peer else { return }
    self.peer = nil
    peer.peer = nil
    if isBroken {
      // A client must not take half an answer for a whole one.
      peer.context?.channel.abort()
    } else {
      peer.finish(.all)
    }
  }

  /// Ends once everything before is written: closing drops what still waits.
  private func finish(_ mode: CloseMode) {
    guard let context else { return }
    let channel = context.channel
    channel.writeAndFlush(ByteBuffer()).whenComplete { _ in channel.close(mode: mode, promise: nil) }
  }
}

extension Channel {
  /// Ends a connection so that the other end sees it broken, not finished. On its event loop.
  fileprivate func abort() {
    // With no time to linger, closing resets.
    if let socket = self as? any SocketOptionProvider { _ = socket.setSoLinger(linger(l_onoff: 1, l_linger: 0)) }
    close(promise: nil)
  }
}

extension ChannelOption where Self == ChannelOptions.Types.SocketOption {
  /// Each family of a node port has its own socket and targets.
  static var v6Only: Self { Self(level: .ipv6, name: .ipv6_v6only) }
}
