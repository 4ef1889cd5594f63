import Glibc
import NIOCore

/// Marks a connection's packets for the machine's packet filter. Add it before the channel connects.
///
/// Marking needs CAP_NET_ADMIN. A process without that runs beside no packet filter of its own, so a failure is ignored.
public final class PacketMark: ChannelInboundHandler, Sendable {
  public typealias InboundIn = NIOAny

  private let mark: UInt32

  public init(_ mark: UInt32) { self.mark = mark }

  public func handlerAdded(context: ChannelHandlerContext) { Self.set(mark, on: context.channel) }

  /// Call it on the channel's event loop.
  static func set(_ mark: UInt32, on channel: any Channel) {
    try? channel.syncOptions?.setOption(
      .socketOption(NIOBSDSocket.Option(rawValue: SO_MARK)), value: Int(mark))
  }
}
