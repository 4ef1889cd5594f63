import EtcdTransport
import KubeAPI
import Logging
import Primitives
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// kube-apiserver's JSON ends in a line feed, which stands in for its protobuf here.
@Suite("A store of kube-apiserver", .timeLimit(.minutes(3)))
struct ForeignServerTests {
  private static let masterLease: String = "/registry/masterleases/10.0.0.1"
  private static let endpoints: String = #"{"apiVersion":"v1","kind":"Endpoints","metadata":{}}"# + "\n"
  private let store: MemoryStore = MemoryStore()

  init() async throws {
    try await store.set(
      "/registry/namespaces/default", #"{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"default"}}"#)
  }

  private var logger: Logger {
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    return logger
  }

  /// What a server that starts now serves, or why it stops.
  private func start(emulating version: KubernetesVersion? = nil) async -> String {
    let keeper = VersionKeeper(emulated: version, store: store, schemes: SchemeSource(), logger: logger)
    do { try await keeper.load() } catch { return "\(error)" }
    return keeper.current.description
  }

  private func writeRoles(of version: KubernetesVersion, end: String = "\n") async throws {
    for role in StandardRoles.objects(in: version) where role["kind"] == "ClusterRole" {
      let name: String = AnyObjectView(role).name
      guard name.hasPrefix("system:") else { continue }
      try await store.set("/registry/clusterroles/" + name, String(decoding: role.json, as: UTF8.self) + end)
    }
  }

  /// Runs `body` while a kube-apiserver keeps writing one record.
  private func beside(_ key: String, _ value: String, _ body: () async -> String) async -> String {
    let writer = Task { [store] in
      while true {
        try await store.set(key, value)
        try await Task.sleep(for: .milliseconds(20))
      }
    }
    let outcome: String = await body()
    writer.cancel()
    _ = await writer.result
    return outcome
  }

  @Test(arguments: KubernetesVersion.allCases)
  func `keeps its version`(version: KubernetesVersion) async throws {
    try await writeRoles(of: version)
    if version == .newest {
      #expect(await start().contains("start with --emulated-version=\(version)"))
      #expect(await start(emulating: version) == version.description)
    }
    #expect(await start() == version.description)
  }

  @Test func `keeps an emulated version, until a later kube-apiserver has served it`() async throws {
    try await writeRoles(of: .v135)
    #expect(await start(emulating: .v134) == "1.34")
    #expect(await start() == "1.34")
    try await writeRoles(of: .v136)
    #expect(await start() == "1.36")
  }

  @Test func `is not raised by an upgrade after an earlier release has served it`() async throws {
    try await writeRoles(of: .newest)
    try await store.set("/registry/clusterroles/martlet:aggregate-metrics-to-view", "{}")
    #expect(await start() == "1.34")
    try await writeRoles(of: .newest, end: "")
    #expect(await start() == "1.34")
  }

  @Test func `needs the flag if its roles are missing or unreadable`() async throws {
    try await store.set("/registry/namespaces/kube-system", "{}\n")
    #expect(await start().contains("has no default roles"))
    try await store.set("/registry/clusterroles/system:node", "k8s:enc:aescbc:v1:one:x")
    #expect(await start().contains("system:node can't be read"))
    #expect(await start(emulating: .v136) == "1.36")
    #expect(await start() == "1.36")
  }

  @Test func `is refused while a master lease is renewed`() async throws {
    try await store.set(Self.masterLease, Self.endpoints)
    let refusal: String = await beside(Self.masterLease, Self.endpoints) { await start() }
    #expect(refusal.contains("Stop every kube-apiserver"))
    async let later: String = start()
    try await store.set(Self.masterLease, nil)
    let served: String = await later
    #expect(served == "1.34")
  }

  @Test func `stops a running server at a heartbeat`() async throws {
    let folder = TemporaryDirectory()
    var configuration = KubeAPIServer.Configuration(dataDirectory: folder.path, storeEndpoints: [])
    configuration.port = 0
    configuration.makesStandardObjects = false
    let server = try KubeAPIServer(configuration, store: store, logger: logger)
    let lease: String = #"{"apiVersion":"coordination.k8s.io/v1","kind":"Lease","metadata":{"name":"apiserver-a"}}"#
    let key: String = "/registry/leases/kube-system/apiserver-a"
    let own = StoreRecord(key: Array(key.utf8), value: Array(lease.utf8), createRevision: .zero, modRevision: .zero)
    #expect(!ForeignServers.isHeartbeat(own, EncryptionConfiguration()))
    let outcome: String = await beside(key, lease + "\n") {
      do { try await server.run() } catch { return "\(error)" }
      return ""
    }
    #expect(outcome.contains(key))
    withExtendedLifetime(folder) {}
  }
}
