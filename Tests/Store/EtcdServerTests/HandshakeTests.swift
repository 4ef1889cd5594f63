import NIOCore
import NIOEmbedded
import NIOTLS
import Testing

@testable import TransportSecurity

/// Whoever begins a TLS handshake and doesn't end it is cut off, and the log says so.
@Suite struct HandshakeTests {
  private final class Ends {
    var reasons: [String] = []
  }

  private func guarded(_ ends: Ends, verifies: Bool = false) throws -> EmbeddedChannel {
    let channel = EmbeddedChannel()
    let guardian = HandshakeGuard(
      options: TLSOptions(), verifies: verifies, onFailure: { ends.reasons.append($1) },
      onIdentity: nil)
    try channel.pipeline.syncOperations.addHandler(guardian)
    try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
    return channel
  }

  @Test("A handshake has ten seconds")
  func halfOpen() throws {
    let ends = Ends()
    let channel = try guarded(ends)
    channel.embeddedEventLoop.advanceTime(by: .seconds(9))
    #expect(channel.isActive)
    channel.embeddedEventLoop.advanceTime(by: .seconds(1))
    #expect(!channel.isActive)
    #expect(ends.reasons == ["the TLS handshake took more than 10 s"])
  }

  /// Stands for TLS, which keeps reading until the peer has confirmed the end.
  private final class SlowClose: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {}
  }

  @Test("Only an accepted peer's requests pass", arguments: [true, false])
  func earlyRequest(isRefused: Bool) throws {
    let ends = Ends()
    // This channel has no certificate to show, so a guard that verifies refuses it.
    let channel = try guarded(ends, verifies: isRefused)
    try channel.pipeline.syncOperations.addHandler(SlowClose(), position: .first)
    channel.pipeline.fireUserInboundEventTriggered(TLSUserEvent.handshakeCompleted(negotiatedProtocol: nil))
    try channel.writeInbound(ByteBuffer(string: "put"))
    channel.embeddedEventLoop.advanceTime(by: .seconds(20))
    #expect(try channel.readInbound(as: ByteBuffer.self) == (isRefused ? nil : ByteBuffer(string: "put")))
    #expect(ends.reasons.count == (isRefused ? 1 : 0))
  }

  @Test("A handshake that fails ends its connection")
  func failure() throws {
    let ends = Ends()
    let channel = try guarded(ends)
    channel.pipeline.fireErrorCaught(ChannelError.inputClosed)
    #expect(!channel.isActive)
    #expect(ends.reasons == ["the TLS handshake failed: \(ChannelError.inputClosed)"])
  }
}
