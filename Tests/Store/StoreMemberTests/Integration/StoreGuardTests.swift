import EtcdTransport
import Foundation
import StoreMember
import TestKit
import Testing

@Suite struct StoreGuardTests {
  @Test(.needs("root")) func onlyTheOwnerOfTheDataHandsOutSnapshots() async throws {
    let folder = TestFolder()
    let port = try Loopback.freePort()
    let listen = "import socket, time; s = socket.create_server(('127.0.0.1', \(port))); time.sleep(99)"
    let listener = try Program(path: "/usr/bin/setpriv").start(["--reuid=65534", "/usr/bin/python3", "-c", listen])
    defer { withExtendedLifetime(folder) { listener.kill() } }
    try #require(waitUntil(seconds: 30) { (try? LoopbackConnection(port: port)) != nil }, "\(listener.errors)")
    let endpoint = StoreClient.Endpoint(host: "127.0.0.1", port: port)
    let path = folder.path
    await #expect(throws: StoreError.self) { try await StoreGuard.verifyListener(at: endpoint, ofStoreIn: path) }
    try #require(chown(path, 65_534, 0) == 0)
    try await StoreGuard.verifyListener(at: endpoint, ofStoreIn: path)
  }
}
