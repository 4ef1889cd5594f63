import KubeAPI
import KubeClient
import Synchronization
import Testing

@testable import Controllers

@Suite("Emptying a namespace") struct NamespaceSweepTests {
  /// A namespace's objects. Those named `held…` stay with a deletion time, and `guarded…` and `hung…` are refused.
  private final class Server: Sendable {
    let objects: Mutex<[ResourceType: [String: Value]]>
    let requests: Mutex<[String]> = Mutex([])

    init(_ names: [ResourceType: [String]]) {
      objects = Mutex(
        names.mapValues { Dictionary(uniqueKeysWithValues: $0.map { ($0, ["metadata": ["name": Value($0)]]) }) })
    }

    func count(_ request: String) -> Int { requests.withLock { $0.count { $0 == request } } }

    func sweep(_ types: [ResourceType]) async throws -> NamespaceRemains {
      let sweep = NamespaceSweep { type in
        self.requests.withLock { $0.append("list \(type.plural)") }
        guard let found = self.objects.withLock({ $0[type] }) else { throw Self.refusal(404) }
        return Array(found.values)
      } delete: { type, object in
        self.requests.withLock { $0.append("delete \(type.plural)") }
        if object.name.hasPrefix("guarded") { throw Self.refusal(403) }
        if object.name.hasPrefix("hung") { throw Self.refusal(500) }
        var held = object.object
        held["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
        self.objects.withLock { $0[type]?[object.name] = object.name.hasPrefix("held") ? .some(held) : .none }
      }
      return try await sweep.run(types)
    }

    private static func refusal(_ code: Int) -> StatusError { StatusError(code: code, reason: .unknown, message: "no") }
  }

  @Test func `one sweep empties it, and a kind that has gone is no failure`() async throws {
    let server = Server([.pods: ["a"], .secrets: (0..<20).map { "s\($0)" }, .services: []])
    let remains = try await server.sweep([.secrets, .jobs, .services, .pods])
    #expect(remains.types.isEmpty && remains.refusal == nil)
    #expect(["list services", "list secrets", "delete secrets"].map(server.count) == [1, 2, 20])
  }

  @Test func `nothing else goes while a pod is there`() async throws {
    let server = Server([.pods: ["held"], .secrets: ["a"]])
    for _ in 0..<2 { #expect(try await server.sweep([.secrets, .pods]).types == [.pods]) }
    #expect(["list pods", "delete pods", "list secrets"].map(server.count) == [3, 1, 0])
  }

  @Test func `a refusal keeps nothing else alive, and a webhook that hangs isn't asked for each object`() async throws {
    let server = Server([.secrets: ["guarded", "a"], .services: (0..<50).map { "hung\($0)" }, .jobs: ["a"]])
    let remains = try await server.sweep([.secrets, .services, .jobs])
    #expect(remains.types == [.secrets, .services] && remains.refusal?.code == 403)
    #expect(server.objects.withLock { $0[.secrets]?.count } == 1)
    #expect(server.count("delete services") == NamespaceSweep.width)
  }
}
