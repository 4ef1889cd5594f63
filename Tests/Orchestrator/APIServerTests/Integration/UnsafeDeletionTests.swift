import EtcdTransport
import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import RequestHandlers

@Suite("Deleting records that can't be read", .timeLimit(.minutes(2)), .needs("curl"))
struct UnsafeDeletionTests {
  private let maps: String = "/api/v1/namespaces/default/configmaps"
  private let unsafe: String = "?ignoreStoreReadErrorWithClusterBreakingPotential=true"

  @Test func `a list names the broken records, and only an unsafe deletion removes them`() async throws {
    let store: MemoryStore = MemoryStore()
    try await ServerFixture.with(store, version: .v137) { server, admin in
      func delete(_ target: String) async throws -> Int { try await server.ask(target, "-X DELETE").status }
      func refusal() async throws -> StatusError? { try await statusOfRefusal { try await admin.list(.configMaps) } }
      try await admin.create(.configMaps, namespace: "default", ["metadata": ["name": "good"]])
      try await store.set("/registry/configmaps/default/a", "k8s:enc:aescbc:v1:lost:secret")
      try await store.set("/registry/configmaps/default/b", "no object")
      try await waitFor("both records") { try await refusal()?.details?.causes.count == 2 }
      let error: StatusError? = try await refusal()
      #expect(error?.reason == "StorageReadError")
      #expect(error?.details?.causes.map(\.field) == ["a", "b"].map { "/registry/configmaps/default/\($0)" })

      #expect(try await delete("\(maps)/a") == 500)
      #expect(try await delete("\(maps)/good\(unsafe)") == 409)
      #expect(try await delete("\(maps)/missing\(unsafe)") == 404)
      #expect(try await delete("\(maps)\(unsafe)") == 422)
      #expect(try await delete("\(maps)/a\(unsafe)&gracePeriodSeconds=0") == 422)
      #expect(try await delete("\(maps)/a\(unsafe)&dryRun=All") == 200)
      #expect(try await store.get("/registry/configmaps/default/a").record != nil)
      for name in ["a", "b"] { #expect(try await delete("\(maps)/\(name)\(unsafe)") == 200) }
      #expect(try await refusal() == nil)

      // A broken LimitRange fails every request but the one that removes it.
      try await store.set("/registry/limitranges/default/r", "no object")
      try await waitFor("the refusal") { try await refusal() != nil }
      #expect(try await delete("/api/v1/namespaces/default/limitranges/r\(unsafe)") == 200)
      #expect(try await refusal() == nil)
    }
  }

  @Test func `an unsafe deletion needs its own verb`() async throws {
    let store: MemoryStore = MemoryStore()
    try await ServerFixture.with(store, version: .v137) { server, _ in
      let roles: String = "/apis/rbac.authorization.k8s.io/v1/clusterroles"
      let bindings: String = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
      func grant(_ verb: Value) async throws {
        let rule: Value = ["apiGroups": [""], "resources": ["configmaps"], "verbs": [verb]]
        let role: Value = ["metadata": ["name": verb], "rules": [rule]]
        let binding: Value = [
          "metadata": ["name": verb], "roleRef": ["kind": "ClusterRole", "name": verb],
          "subjects": [["kind": "User", "name": "ada"]],
        ]
        try await server.post(roles, role.jsonString)
        try await server.post(bindings, binding.jsonString)
      }
      func delete() async throws -> RawAnswer {
        try await server.ask("\(maps)/a\(unsafe)", "-X DELETE -H 'Impersonate-User: ada'")
      }
      try await store.set("/registry/configmaps/default/a", "no object")
      try await grant("delete")
      try await waitFor("the first role") { try await delete().text.contains("not permitted to do") }
      try await grant("unsafe-delete-ignore-read-errors")
      try await waitFor("the second role") { try await delete().status == 200 }
    }
  }

  @Test func `version 1.36 ignores the option`() async throws {
    let store: MemoryStore = MemoryStore()
    try await ServerFixture.with(store, version: .v136) { server, admin in
      try await store.set("/registry/configmaps/default/a", "no object")
      try await admin.create(.configMaps, namespace: "default", ["metadata": ["name": "good"]])
      #expect(try await server.ask(maps).status == 200)
      #expect(server.cache.malformedObstacles(to: .v137).count == 1)
      #expect(try await server.ask("\(maps)/a\(unsafe)", "-X DELETE").status == 500)
      #expect(try await server.ask("\(maps)/good\(unsafe)", "-X DELETE").status == 200)
    }
  }
}
