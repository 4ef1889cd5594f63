import Glibc
import HTTPServer
import NIOCore
import NIOPosix
import TestKit
import Testing

@Suite("A TLS handshake's time limit", .timeLimit(.minutes(1)), .needs("openssl"))
struct HandshakeLimitTests {
  /// When thousands of nodes connect at once, the server must not time out clients because of its own delay. They would
  /// see `uncleanShutdown`.
  @Test("starts anew when the server itself was held up, and still ends a silent client")
  func busyServer() async throws {
    let certificate = try #require(Certificate.shared)
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    var limits = HTTPLimits()
    limits.handshake = .seconds(1)
    let tls = TLSSettings(
      certificateChain: String(decoding: certificate.pem, as: UTF8.self),
      privateKey: String(decoding: certificate.key, as: UTF8.self), clientRoots: "", clientCertificates: .ignored)
    let listener = HTTPListener(address: "127.0.0.1", port: 0, tls: tls, limits: limits, group: group) { _ in
      .text(200, "")
    }
    let port = try await listener.bind()
    let serving = Task { try await listener.run() }
    let start = ContinuousClock.now
    let client = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .connect(host: "127.0.0.1", port: port).get()
    try await group.next().scheduleTask(in: .milliseconds(100)) { _ = usleep(1_400_000) }.futureResult.get()
    try await client.closeFuture.get()
    #expect(.now - start > .milliseconds(2_400))
    serving.cancel()
    _ = await serving.result
    try await group.shutdownGracefully()
  }
}
