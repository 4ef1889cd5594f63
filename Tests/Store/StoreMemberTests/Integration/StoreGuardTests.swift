import EtcdMessages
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
    try FileManager.default.createDirectory(atPath: path + "/m1", withIntermediateDirectories: false)
    var settings = MessageClient.Settings(endpoints: [endpoint])
    settings.callTimeout = .milliseconds(1)
    settings.guardConnect = { StoreGuard.verifyingListeners($0, ofStoreIn: path) }
    let client = MessageClient(settings)
    let refusal = await #expect(throws: StoreError.self) { try await client.connect() }
    #expect(refusal?.message.hasSuffix("no trusted process listens there") == true)
    try #require(chown(path, 65_534, 0) == 0)
    try await StoreGuard.verifyListener(at: endpoint, ofStoreIn: path)
  }
}
