import NIOCore

/// A forward proxy. Encrypted connections go through it by `CONNECT`; plain requests are sent to it with their whole URL.
/// A SOCKS5 proxy makes a tunnel for both.
public struct HTTPProxy: Sendable, Equatable {
  /// Where it listens; the path doesn't count.
  public var address: HTTPTarget
  /// The value of `Proxy-Authorization`; nil if the proxy needs no authentication.
  public var authorization: String?

  private(set) var isSOCKS: Bool = false
  /// The credentials for a SOCKS5 proxy; nil if the proxy needs none.
  private(set) var login: Login?

  public struct Login: Sendable, Equatable {
    public var user: String
    public var password: String

    public init(user: String, password: String) {
      self.user = user
      self.password = password
    }
  }

  public init(socks address: HTTPTarget, login: Login?) {
    self.address = address
    self.login = login
    isSOCKS = true
  }

  public init(address: HTTPTarget, authorization: String? = nil) {
    self.address = address
    self.authorization = authorization
  }

  /// The error for a `CONNECT` request that didn't open a tunnel.
  public struct Refusal: Error, Sendable, CustomStringConvertible {
    /// Nil where the answer isn't HTTP, or none came.
    public var status: Int?

    public init(status: Int?) { self.status = status }

    public var description: String {
      status.map { "the proxy answered CONNECT with status \($0)" } ?? "the proxy did not answer CONNECT"
    }
  }
}

/// Requests a tunnel from a proxy. Later handlers receive `channelActive` only once the tunnel is established.
///
/// Source: RFC 9110, section 9.3.6.
final class ProxyTunnelHandler: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer
  typealias OutboundOut = ByteBuffer

  /// The longest head of the proxy's answer.
  private static let headBytes = 16 << 10

  private enum State {
    case asking(head: [UInt8])
    case open
    case refused
  }

  private let request: String
  private var state = State.asking(head: [])

  /// - Parameter authority: host and port of the tunnel's other end.
  init(to authority: String, authorization: String?) {
    request =
      "CONNECT \(authority) HTTP/1.1\r\nHost: \(authority)\r\n"
      + (authorization.map { "Proxy-Authorization: \($0)\r\n" } ?? "") + "\r\n"
  }

  func channelActive(context: ChannelHandlerContext) {
    context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: request)), promise: nil)
    context.read()
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    guard case .asking(var head) = state else {
      if case .open = state { context.fireChannelRead(data) }
      return
    }
    var bytes = unwrapInboundIn(data)
    while let byte = bytes.readInteger(as: UInt8.self) {
      if byte != UInt8(ascii: "\r") { head.append(byte) }
      guard head.count < Self.headBytes else { return refuse(nil, context) }
      guard head.suffix(2).elementsEqual("\n\n".utf8) else { continue }
      let words = String(decoding: head, as: UTF8.self).split(maxSplits: 2, whereSeparator: \.isWhitespace)
      let status = words.count >= 2 && words[0].hasPrefix("HTTP/1.") ? Int(words[1]) : nil
      guard let status, (200...299).contains(status) else { return refuse(status, context) }
      state = .open
      context.fireChannelActive()
      if bytes.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(bytes)) }
      return
    }
    state = .asking(head: head)
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    if case .asking = state { context.read() } else { context.fireChannelReadComplete() }
  }

  func channelInactive(context: ChannelHandlerContext) {
    if case .asking = state { refuse(nil, context) }
    context.fireChannelInactive()
  }

  private func refuse(_ status: Int?, _ context: ChannelHandlerContext) {
    state = .refused
    context.fireErrorCaught(HTTPProxy.Refusal(status: status))
    context.close(promise: nil)
  }
}
