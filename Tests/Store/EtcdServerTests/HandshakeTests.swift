import NIOCore
import NIOEmbedded
import Testing

@testable import TransportSecurity

/// Whoever begins a TLS handshake and doesn't end it is cut off, and the log says so.
@Suite struct HandshakeTests {
  private final class Ends {
    var reasons: [String] = []
  }

  private func guarded(_ ends: Ends) throws -> EmbeddedChannel {
    let channel = EmbeddedChannel()
    let guardian = HandshakeGuard(
      options: TLSOptions(), revoked: nil, verifies: false, onFailure: { ends.reasons.append($1) },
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

  @Test("A handshake that fails ends its connection")
  func failure() throws {
    let ends = Ends()
    let channel = try guarded(ends)
    channel.pipeline.fireErrorCaught(ChannelError.inputClosed)
    #expect(!channel.isActive)
    #expect(ends.reasons == ["the TLS handshake failed: \(ChannelError.inputClosed)"])
  }
}
