import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

/// The parts of `martlet up` live as long as it does, neither longer nor shorter.
@Suite(.needs("martlet")) struct SupervisionTests {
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

  @Test(
    "All threads of store and API server get the processor first, unless the user chose a nice value",
    .needs("root", "procps"),
    arguments: [(0, ["-15 store", "-10 apiserver", "0 scheduler"]), (3, ["3 store", "3 apiserver", "3 scheduler"])])
  func priorities(start: Int, expected: [String]) throws {
    let (folder, network) = (TestFolder(), try PrivateNetwork())
    let command = [try #require(Peers.martlet).path, "up", "--no-node", "--data-dir", folder.path + "/data"]
    let up = try network.start(Program(path: "/usr/bin/nice"), ["-n", "\(start - Int(nice(0)))"] + command)
    defer {
      up.signal(SIGTERM)
      #expect(up.waitUntilExit(seconds: 120))
    }
    try #require(waitUntil(seconds: 60) { up.output.contains("Ctrl-C") }, "\(up.output)\(up.errors)")
    let threads = try Program(path: "/bin/ps").run(["-L", "-o", "ni,args", "--ppid", "\(up.processID)"]).output
    let found = threads.matches(of: /(\S+) martlet (store|apiserver|scheduler)/).map { "\($0.1) \($0.2)" }
    #expect(Set(found) == Set(expected))
  }
}
