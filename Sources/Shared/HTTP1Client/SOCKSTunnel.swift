import Glibc
import NIOCore
import Primitives

/// Requests a tunnel from a SOCKS5 proxy. Later handlers receive `channelActive` only once the tunnel is established.
///
/// Source: RFC 1928, and RFC 1929 for passwords.
final class SOCKSTunnelHandler: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer
  typealias OutboundOut = ByteBuffer

  /// Each of the first three waits for the proxy's answer.
  private enum State {
    case greeting, login, connecting, open, refused
  }

  private let login: HTTPProxy.Login?
  private let request: [UInt8]
  private var state: State = .greeting
  /// The bytes received so far of the proxy's next reply, which has at most 262 bytes.
  private var received: [UInt8] = []

  /// - Parameter host: a name is resolved by the proxy.
  init(host: String, port: Int, login: HTTPProxy.Login?) {
    self.login = login
    let address: [UInt8] = IPAddress(host).map { [$0.isV6 ? 4 : 1] + $0.bytes } ?? [3] + Self.counted(host)
    request = [5, 1, 0] + address + [UInt8(truncatingIfNeeded: port >> 8), UInt8(truncatingIfNeeded: port)]
  }

  private static func counted(_ text: String) -> [UInt8] { [UInt8(clamping: text.utf8.count)] + text.utf8.prefix(255) }

  func channelActive(context: ChannelHandlerContext) {
    send(login == nil ? [5, 1, 0] : [5, 2, 0, 2], then: .greeting, context)
    context.read()
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    if state == .open { return context.fireChannelRead(data) }
    guard state != .refused else { return }
    received += unwrapInboundIn(data).readableBytesView
    guard received.count >= 2 else { return }
    guard state == .login || received[0] == 5 else { return refuse("does not speak SOCKS5", context) }
    switch (state, received[1], login) {
    case (.greeting, 0, _), (.login, 0, _): send(request, then: .connecting, context)
    case (.greeting, 2, let login?):
      send([1] + Self.counted(login.user) + Self.counted(login.password), then: .login, context)
    case (.greeting, _, _), (.login, _, _): refuse("requires a different username or password", context)
    case (_, 0, _): finish(context)
    default: refuse("could not connect (reply \(received[1]))", context)
    }
  }

  /// The last answer ends with an address of any of three kinds, and a port.
  private func finish(_ context: ChannelHandlerContext) {
    guard received.count >= 5 else { return }
    let addressLength: Int = received[3] == 1 ? 4 : received[3] == 4 ? 16 : 1 + Int(received[4])
    guard received.count >= 6 + addressLength else { return }
    let rest = received.dropFirst(6 + addressLength)
    state = .open
    context.fireChannelActive()
    if !rest.isEmpty { context.fireChannelRead(wrapInboundOut(ByteBuffer(bytes: rest))) }
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    if state == .open || state == .refused { context.fireChannelReadComplete() } else { context.read() }
  }

  func channelInactive(context: ChannelHandlerContext) {
    if state != .open, state != .refused { refuse("closed the connection", context) }
    context.fireChannelInactive()
  }

  private func send(_ bytes: [UInt8], then next: State, _ context: ChannelHandlerContext) {
    (state, received) = (next, [])
    context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: bytes)), promise: nil)
  }

  private func refuse(_ reason: String, _ context: ChannelHandlerContext) {
    state = .refused
    context.fireErrorCaught(HTTPClientError(.cannotConnect, "the SOCKS proxy \(reason)"))
    context.close(promise: nil)
  }
}
