import EtcdTransport
import HTTPServer
import KubeAPI
import KubeClient
import Logging
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("Several API servers", .timeLimit(.minutes(2)), .needs("curl"))
struct SeveralServersTests {
  @Test("the endpoints of the Service kubernetes follow the leases without waiting for a renewal")
  func endpoints() async throws {
    let store = MemoryStore()
    func advertise(_ configuration: inout KubeAPIServer.Configuration) {
      // The server only publishes this address; nothing connects to it.
      configuration.advertiseAddress = "10.0.0.1"
      configuration.publishesAddress = true
    }
    let server = try await ServerFixture(store: store, isTimeless: false, adjust: advertise)
    func addresses() async throws -> [String] {
      let record = try await store.get("/registry/endpointslices/default/kubernetes").record
      return try Value(json: record?.value ?? [])["endpoints"].elements.flatMap { $0["addresses"].strings }
    }
    let lease = "/registry/masterleases/10.0.0.2:\(server.port)"
    let start = try await store.get("/registry/masterleases/10.0.0.1:\(server.port)").record?.version ?? 0
    for _ in 0..<3 {
      try await store.set(lease, #"{"address": "10.0.0.2", "port": \#(server.port)}"#)
      try await waitFor("the second server") { try await addresses() == ["10.0.0.1", "10.0.0.2"] }
      try await store.set(lease, nil)
      try await waitFor("its end") { try await addresses() == ["10.0.0.1"] }
    }
    // If the server noticed changes only at renewals, these six changes would have taken six renewals.
    let end = try await store.get("/registry/masterleases/10.0.0.1:\(server.port)").record?.version ?? 0
    #expect(end - start < 5)
    // The last lease ends before its renewal.
    try await store.set("/registry/masterleases/10.0.0.1:\(server.port)", nil)
    try await Task.sleep(for: .milliseconds(500))
    #expect(try await addresses() == ["10.0.0.1"])
    await server.stop()
  }

  @Test("a server that has not read its store yet asks for another try, and refuses nobody for good")
  func starting() async throws {
    let (store, directory) = (MemoryStore(), TemporaryDirectory())
    store.hang()
    let running: Task<Void, any Error> = try await start(on: store, in: directory)
    // Only a role could let the scheduler read Secrets.
    let client = try APIClient(Kubeconfig(path: directory.path + "/scheduler.kubeconfig"), userAgent: "test")
    #expect(try await statusOfRefusal { try await client.list(.secrets) }?.code == 503)
    running.cancel()
    _ = await running.result
  }

  @Test("a server that fills its cache serves no discovery, which would lack the custom resources")
  func discoveryWhileFilling() async throws {
    let (store, directory) = (MemoryStore(), TemporaryDirectory())
    store.hangFills()
    let running: Task<Void, any Error> = try await start(on: store, in: directory)
    try await waitFor("the cache's first read") { store.hasHangingFill }
    let client: APIClient = try APIClient(Kubeconfig(path: directory.path + "/kubeconfig"), userAgent: "test")
    async let groups: Int = client.text("/apis").status
    async let version: Int = client.text("/apis/birds.example.com/v1").status
    async let schemas: Int = client.text("/openapi/v3").status
    let statuses: [Int] = try await [groups, version, schemas]
    #expect(statuses == [503, 503, 503])
    running.cancel()
    _ = await running.result
  }

  /// Runs a server without waiting until it is ready.
  private func start(on store: MemoryStore, in directory: TemporaryDirectory) async throws -> Task<Void, any Error> {
    var configuration = KubeAPIServer.Configuration(dataDirectory: directory.path, storeEndpoints: [])
    configuration.port = 0
    configuration.limits.drain = .milliseconds(200)
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    let server = try KubeAPIServer(configuration, store: store, logger: logger)
    try await server.bind()
    return Task { try await server.runBound() }
  }
}
