import Foundation
import Synchronization
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

/// `martlet dns` beside a control plane. The node's pod CIDR is the loopback's, so its gateway is 127.0.0.1.
@Suite(.needs("martlet", "kubectl"))
struct NameServerTests {
  /// An A query for the API server's service.
  private static let question: [UInt8] = {
    var bytes: [UInt8] = [0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]
    for label in ["kubernetes", "default", "svc", "cluster", "local", ""] { bytes += [UInt8(label.count)] + label.utf8 }
    return bytes + [0, 1, 0, 1]
  }()

  /// Asks from a new port, as resolvers do.
  ///
  /// - Returns: whether the service's address came back.
  private static func resolves(_ port: Int) -> Bool {
    let handle = socket(AF_INET, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    defer { close(handle) }
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = UInt16(port).bigEndian
    address.sin_addr.s_addr = inet_addr("127.0.0.1")
    let status = withUnsafePointer(to: &address) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        connect(handle, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
      }
    }
    var waiting = pollfd(fd: handle, events: Int16(POLLIN), revents: 0)
    guard status == 0, send(handle, question, question.count, 0) > 0, poll(&waiting, 1, 20_000) > 0 else {
      return false
    }
    var answer = [UInt8](repeating: 0, count: 512)
    let count = recv(handle, &answer, 512, 0)
    return count > 4 && answer[..<count].suffix(4) == [10, 96, 0, 1]
  }

  private final class Load: Sendable {
    let counts = Mutex((asked: 0, failed: 0))
    let isOver = Atomic(false)
  }

  @Test("One hands over to the next without a lost query, and answers without the API server")
  func handover() throws {
    let folder = TestFolder()
    let martlet = try #require(Peers.martlet)
    let up = try martlet.start([
      "up", "--no-node", "--data-dir", folder.path, "--api-port", "\(try Loopback.freePort())",
      "--store-ports", "\(try Loopback.freePorts(inARow: 2))",
    ])
    func stopControlPlane() {
      up.signal(SIGTERM)
      #expect(up.waitUntilExit(seconds: 60))
    }
    defer { stopControlPlane() }
    try #require(waitUntil(seconds: 60) { up.output.contains("is ready") || !up.isRunning } && up.isRunning)
    let (kubeconfig, port) = (folder.path + "/kubeconfig", try Loopback.freePort())
    var servers: [RunningProgram] = []
    defer { for server in servers { server.kill() } }
    func start(_ more: String...) throws -> RunningProgram {
      let server = try martlet.start(
        ["dns", "--kubeconfig", kubeconfig, "--node-name", "a", "--port", "\(port)"]
          + ["--handover-socket", folder.path + "/dns.sock"] + more)
      servers.append(server)
      return server
    }
    var serving = try start()
    let node = #"{"apiVersion":"v1","kind":"Node","metadata":{"name":"a"},"spec":{"podCIDR":"127.0.0.0/24"}}"#
    let created = try #require(Peers.kubectl).run(["--kubeconfig", kubeconfig, "create", "-f", "-"], input: node)
    try #require(created.status == 0, "\(created.errors)")
    try #require(waitUntil(seconds: 30) { FileManager.default.fileExists(atPath: folder.path + "/dns.sock") })
    try #require(waitUntil(seconds: 30) { Self.resolves(port) }, "\(serving.errors)")

    let load = Load()
    let clients = (0..<4).map { _ in
      Thread {
        while !load.isOver.load(ordering: .relaxed) {
          let isResolved = Self.resolves(port)
          load.counts.withLock { $0 = ($0.asked + 1, $0.failed + (isResolved ? 0 : 1)) }
          usleep(200)
        }
      }
    }
    defer { load.isOver.store(true, ordering: .relaxed) }
    for client in clients { client.start() }
    for _ in 1...3 {
      let next = try start()
      try #require(serving.waitUntilExit(seconds: 30), "\(next.errors)")
      #expect(serving.status == 0)
      serving = next
    }
    stopControlPlane()

    // A new name server that has not loaded the Services yet must neither answer queries nor stop the running one.
    let late = try start("--pod-cidr", "127.0.0.0/24", "--log-level", "debug")
    try #require(waitUntil(seconds: 30) { late.errors.contains("restarting list and watch") })
    #expect((0..<50).allSatisfy { _ in Self.resolves(port) } && serving.isRunning)
    let stream = try LoopbackConnection(port: port)
    stream.send([0, UInt8(Self.question.count)] + Self.question)
    stream.finishSending()
    #expect(stream.receiveAll(seconds: 20).bytes.suffix(4) == [10, 96, 0, 1])

    load.isOver.store(true, ordering: .relaxed)
    try #require(waitUntil(seconds: 30) { clients.allSatisfy(\.isFinished) })
    let counts = load.counts.withLock { $0 }
    #expect(counts.asked > 0 && counts.failed == 0, "\(counts)")
  }
}
