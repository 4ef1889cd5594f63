import Diagnostics
import Foundation
import HTTP1Client
import Logging
import Synchronization
import TestKit
import Testing

@testable import KubeClient

/// A client whose kubeconfig changes while it runs.
@Suite("A kubeconfig that changes", .timeLimit(.minutes(1)), .needs("openssl"))
struct FollowTests {
  private let folder = TestFolder()

  @Test("is followed by the client that was made of it, and so are the files that it names")
  func following() async throws {
    let certificate = try #require(Certificate.shared)
    let servers = [
      ScriptedServer(tls: try certificate.server), ScriptedServer(tls: try certificate.server),
    ]
    let ports = [try await servers[0].start(), try await servers[1].start()]
    try Data(certificate.pem).write(to: URL(fileURLWithPath: folder.path + "/ca.crt"))
    try write("first", to: "token")
    try write(kubeconfig(port: ports[0]), to: "kubeconfig")
    let path = folder.path + "/kubeconfig"
    let known = try Kubeconfig(path: path)
    let client = try APIClient(known, userAgent: "test")
    let following = Task {
      await client.follow(
        path, known: known, every: .milliseconds(20), log: Logger(label: "test"))
    }
    #expect(try await client.text("/1").status == 200)
    #expect(servers[0].tokens == ["Bearer first"])

    // Something is being written: what was known is used on.
    try write("nonsense", to: "kubeconfig")
    #expect(try await client.text("/2").status == 200)
    try write(kubeconfig(port: ports[1]), to: "kubeconfig")
    try await eventually {
      _ = try await client.text("/3")
      return servers[1].requests.count > 0
    }
    try write("second", to: "token")
    try await eventually {
      _ = try await client.text("/4")
      return servers[1].tokens.last == "Bearer second"
    }
    following.cancel()
    for server in servers { try await server.stop() }
  }

  @Test("gets one warning for each cause while it is broken")
  func broken() async throws {
    let path: String = folder.path + "/kubeconfig"
    try Data(try #require(Certificate.shared).pem).write(to: URL(fileURLWithPath: folder.path + "/ca.crt"))
    try write("first", to: "token")
    try write(kubeconfig(port: 1), to: "kubeconfig")
    let known: Kubeconfig = try Kubeconfig(path: path)
    let client: APIClient = try APIClient(known, userAgent: "test")
    let lines: Lines = Lines()
    let log: Logger = Logger(
      label: "test", factory: LogLines { line in lines.all.withLock { $0.append(line) } }.handler)
    let following: Task<Void, Never> = Task {
      await client.follow(path, known: known, every: .milliseconds(20), log: log)
    }
    defer { following.cancel() }
    for (text, cause) in [("nonsense", "not a mapping"), ("users: []", "no current-context")] {
      try write(text, to: "kubeconfig")
      try await eventually { lines.all.withLock { $0.contains { $0.contains(cause) && $0.contains(path) } } }
      try await Task.sleep(for: .milliseconds(200))
    }
    let count: Int = lines.all.withLock { $0.count }
    #expect(count == 2)
  }

  private final class Lines: Sendable {
    let all: Mutex<[String]> = Mutex([])
  }

  private func eventually(_ condition: () async throws -> Bool) async throws {
    for _ in 0..<500 {
      if try await condition() { return }
      try await Task.sleep(for: .milliseconds(20))
    }
    Issue.record("it never came true")
  }

  private func kubeconfig(port: Int) -> String {
    """
    current-context: x
    contexts: [{name: x, context: {cluster: c, user: u}}]
    clusters: [{name: c, cluster: {server: 'https://127.0.0.1:\(port)', certificate-authority: ca.crt}}]
    users: [{name: u, user: {tokenFile: token}}]
    """
  }

  private func write(_ text: String, to name: String) throws {
    try text.write(toFile: folder.path + "/" + name, atomically: true, encoding: .utf8)
  }
}
