import NIOCore
import NIOPosix
import Primitives
import Replica

/// Lets a member that is about to found a cluster alone find out that it has lost its data instead.
///
/// Such a member's flags name nobody whom it could ask. But the members that were added later keep dialling it.
public enum FormerPeers {
  /// Twice the longest pause between two of a peer's attempts to dial.
  public static let timeout: Duration = Duration(Limits.longestRetry * 2)

  /// Listens at the member's peer addresses, and returns the first member that calls it as a peer; nil if none does in
  /// time. An address that can't be bound is left out: the member reports that when it starts.
  public static func awaitCall(_ settings: PeerNetwork.Settings) async -> (id: NodeID, urls: [String])? {
    let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
    let call: EventLoopPromise<PeerHello?> = loop.makePromise()
    var listeners: [any Channel] = []
    for address in settings.listen {
      let bootstrap: ServerBootstrap = ServerBootstrap(group: loop)
        .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
        .childChannelInitializer { channel in
          call.futureResult.whenComplete { _ in channel.close(promise: nil) }
          return settings.secure(channel, at: address) {
            try channel.pipeline.syncOperations.addHandler(HelloReader(settings, call))
          }
        }
      if let listener = try? await bootstrap.bind(host: address.host, port: address.port).get() {
        listeners.append(listener)
      }
    }
    loop.scheduleTask(in: listeners.isEmpty ? .zero : TimeAmount(timeout)) { call.succeed(nil) }
    let hello: PeerHello? = try? await call.futureResult.get()
    for listener in listeners { try? await listener.close().get() }
    return hello.map { ($0.from, $0.urls) }
  }
}

/// Reads a hello, and hangs up.
private final class HelloReader: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer

  private let settings: PeerNetwork.Settings
  private let call: EventLoopPromise<PeerHello?>
  private var received: ByteBuffer = ByteBuffer()

  init(_ settings: PeerNetwork.Settings, _ call: EventLoopPromise<PeerHello?>) {
    (self.settings, self.call) = (settings, call)
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    received.writeImmutableBuffer(unwrapInboundIn(data))
    do {
      guard let hello = try PeerHello.read(from: &received) else { return }
      if isFormerPeer(hello) { call.succeed(hello) }
    } catch {}
    context.close(promise: nil)
  }

  /// The flags may give other ids than the member had, if it was moved or replaced since, or the flags were changed.
  private func isFormerPeer(_ hello: PeerHello) -> Bool {
    if settings.roster.members.contains(where: { $0.peerURLs.contains(hello.standing?.peerURL ?? "") }) { return true }
    return hello.to == settings.member
      && (hello.cluster == settings.cluster || hello.standing?.knowsPeerStarted == true)
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
