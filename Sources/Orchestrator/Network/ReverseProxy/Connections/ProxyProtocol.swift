import Logging
import NIOCore
import Primitives

/// The header by which a TCP load balancer names its client. Source: HAProxy, "The PROXY protocol", versions 1 and 2.
struct ProxyHeader {
  private static let signature: [UInt8] = Array("\r\n\r\n\0\r\nQUIT\n".utf8)
  private static let lineBytes: Int = 107

  let size: Int
  /// Nil for the load balancer's own connection, such as a health check.
  var ends: (client: IPAddress, local: IPAddress, port: Int)?

  /// Nil if more must arrive.
  static func parse(_ bytes: Bytes) throws(Refusal) -> ProxyHeader? {
    if zip(bytes, "PROXY ".utf8).allSatisfy(==) { return try parseLine(bytes) }
    guard zip(bytes, signature).allSatisfy(==) else { throw .badRequest }
    guard bytes.count >= 16 else { return nil }
    func number(at offset: Int) -> Int { Int(bytes[offset]) << 8 | Int(bytes[offset + 1]) }
    let (isLocal, family, size) = (bytes[12] == 0x20, bytes[13], 16 + number(at: 14))
    guard isLocal || bytes[12] == 0x21, size <= ProxyLimits.proxyHeaderBytes else { throw .badRequest }
    guard bytes.count >= size else { return nil }
    if isLocal || family == 0 { return ProxyHeader(size: size) }
    let width = family == 0x11 ? 4 : 16
    guard family == 0x11 || family == 0x21, size >= 20 + 2 * width,
      let client = IPAddress(bytes: bytes[16...].prefix(width)),
      let local = IPAddress(bytes: bytes[(16 + width)...].prefix(width))
    else { throw .badRequest }
    return ProxyHeader(size: size, ends: (client.unmapped, local.unmapped, number(at: 18 + 2 * width)))
  }

  private static func parseLine(_ bytes: Bytes) throws(Refusal) -> ProxyHeader? {
    var cursor = LineCursor(bytes, allowsBareLineFeed: false, limit: lineBytes)
    let words = String(decoding: cursor.take { $0.isFieldText }, as: UTF8.self).split(separator: " ")
    guard try cursor.skipLineEnd() else { return nil }
    if words.dropFirst().first == "UNKNOWN" { return ProxyHeader(size: cursor.offset) }
    guard words.count == 6, let client = IPAddress(words[2]), let local = IPAddress(words[3]),
      words[1] == (client.isV6 ? "TCP6" : "TCP4"), UInt16(words[4]) != nil, let port = UInt16(words[5])
    else { throw .badRequest }
    return ProxyHeader(size: cursor.offset, ends: (client.unmapped, local.unmapped, Int(port)))
  }
}

/// Reads a connection's `ProxyHeader`, and then gives way to the handlers for TLS and HTTP.
final class ProxyHeaderReader: Link, ChannelInboundHandler, RemovableChannelHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer

  private let addHandlers: (ProxyHeader) throws -> Void
  private var context: ChannelHandlerContext?
  private var input: ByteBuffer = ByteBuffer()
  private var seconds: Int = 0

  init(on loop: ProxyLoop, addHandlers: @escaping (ProxyHeader) throws -> Void) {
    self.addHandlers = addHandlers
    super.init(on: loop)
  }

  func handlerAdded(context: ChannelHandlerContext) { self.context = context }

  func handlerRemoved(context: ChannelHandlerContext) {
    self.context = nil
    loop.remove(self)
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    input.writeImmutableBuffer(Self.unwrapInboundIn(data))
    do {
      guard let header = try input.withUnsafeReadableBytes({ try ProxyHeader.parse($0) }) else { return }
      input.moveReaderIndex(forwardBy: header.size)
      try addHandlers(header)
      if input.readableBytes > 0 { context.fireChannelRead(Self.wrapInboundOut(input)) }
      context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    } catch {
      loop.warn(
        "closed a connection from {address}: --proxy-protocol lists it, and it sent no valid PROXY header",
        metadata: ["address": "\(context.remoteAddress?.ip?.description ?? "")"])
      context.close(promise: nil)
    }
  }

  override func tick() {
    seconds += 1
    if seconds > ProxyLimits.handshakeSeconds { context?.close(promise: nil) }
  }

  override var holdsClient: Bool { loop.phase != .stopping }
}
