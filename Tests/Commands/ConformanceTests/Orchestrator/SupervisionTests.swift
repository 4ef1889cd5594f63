import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

/// The parts of `martlet up` live as long as it does, neither longer nor shorter.
@Suite struct SupervisionTests {
  @Test("A part outlives the thread that started it, and stops when its supervisor is gone")
  func lifetime() async throws {
    let folder = TestFolder()
    let (client, peer) = (try Loopback.freePort(), try Loopback.freePort())
    let martlet = try #require(Peers.martlet)
    let arguments = [
      "store", "--data-dir", folder.path + "/data", "--listen-client-urls", "http://127.0.0.1:\(client)",
      "--listen-peer-urls", "http://127.0.0.1:\(peer)", "--initial-advertise-peer-urls", "http://127.0.0.1:\(peer)",
      "--initial-cluster", "default=http://127.0.0.1:\(peer)", "--log-level", "warn",
    ]
    let part = try await withCheckedThrowingContinuation { continuation in
      Thread.detachNewThread {
        continuation.resume(
          with: Result { try martlet.start(arguments, input: nil, environment: ["MARTLET_SUPERVISED": "1"]) })
      }
    }
    let isHealthy = waitUntil(seconds: 15) { Loopback.get(port: client, path: "/health") != nil }
    #expect(isHealthy && part.isRunning)
    try part.input?.close()
    try #require(waitUntil(seconds: 15) { !part.isRunning })
    #expect(part.status == 0)
  }
}
