import Foundation
import ReverseProxy
import Testing

@Suite struct IngressSocketKeeperTests {
  @Test func `a descriptor that nobody renews is closed`() async throws {
    let directory = "/tmp/martlet-keeper-\(UUID())"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: false)
    defer { try? FileManager.default.removeItem(atPath: directory) }
    let keeper = try SocketKeeper(directory: directory, handoverName: "a", seconds: 0.3)
    defer { keeper.stop() }
    var ends: [CInt] = [-1, -1]
    try #require(socketpair(AF_UNIX, CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0)
    defer { close(ends[0]) }
    let start = ContinuousClock.now
    try await HandoverSocket(path: directory + "/a").keep([ends[1]])
    close(ends[1])
    var byte: UInt8 = 0
    while recv(ends[0], &byte, 1, CInt(MSG_DONTWAIT)) != 0 {
      try #require(.now - start < .seconds(120))
      try await Task.sleep(for: .milliseconds(20))
    }
    #expect(.now - start >= .milliseconds(300))
    #expect(keeper.isAbandoned)
  }
}
