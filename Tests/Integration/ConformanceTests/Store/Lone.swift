import TestKit

/// Flags of a member alone.
final class Lone {
  let clientPort: Int
  let peerPort: Int
  let data: String
  private let folder = TestFolder()

  init(data: String? = nil, client: Int? = nil, peer: Int? = nil) throws {
    clientPort = try client ?? Loopback.freePort()
    peerPort = try peer ?? Loopback.freePort()
    self.data = data ?? "\(folder.path)/data"
  }

  var client: String { "http://127.0.0.1:\(clientPort)" }
  var peer: String { "http://127.0.0.1:\(peerPort)" }

  var arguments: [String] {
    [
      "store", "--data-dir", data, "--listen-client-urls", client, "--listen-peer-urls", peer,
      "--initial-advertise-peer-urls", peer, "--log-level", "warn",
    ]
  }

  func isHealthy() -> Bool {
    waitUntil(seconds: 15) {
      Loopback.get(port: clientPort, path: "/health")?.contains(#""health":"true""#) == true
    }
  }
}
