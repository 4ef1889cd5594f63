import NIOCore
import NIOPosix
import Testing

@testable import PeerTransport

@Suite struct PeerSocketTests {
  @Test func aMemberCallsFromTheGivenAddress() async throws {
    let group = MultiThreadedEventLoopGroup.singleton
    let server = try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: 0).get()
    let descriptor = try PeerSocket.connect(
      host: "127.0.0.1", port: try #require(server.localAddress?.port),
      from: try SocketAddress(ipAddress: "127.0.0.7", port: 0), timeout: .seconds(30))
    let channel = try await ClientBootstrap(group: group).withConnectedSocket(descriptor).get()
    #expect(channel.localAddress?.ipAddress == "127.0.0.7")
    try await channel.close()
    try await server.close()
  }
}
