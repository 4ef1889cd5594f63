import KubeAPI
import KubeClient
import TestKit
import Testing

/// Writes begin with the cached object. Here the cache lies behind: what is written must be as if it didn't.
@Suite("A write that begins with an old object", .timeLimit(.minutes(2)), .needs("curl"))
struct StaleCacheTests {
  private let store = MemoryStore()

  private func withServer(_ body: (APIClient) async throws -> Void) async throws {
    let server = try await ServerFixture(store: store)
    let client = try APIClient(
      Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
    try await client.create(
      .configMaps, namespace: "default",
      ["metadata": ["name": "settings"], "data": ["colour": "blue"]])
    // Once a watch tells of it, it is in the cache.
    let events = try await client.watch(
      .configMaps, namespace: "default", resourceVersion: "0", timeoutSeconds: 30)
    for try await event in events {
      if case .added(let object) = event, AnyObjectView(object).name == "settings" { break }
    }
    store.holdWatches()
    do { try await body(client) } catch {
      store.letWatchesGo()
      await server.stop()
      throw error
    }
    store.letWatchesGo()
    await server.stop()
  }

  private func patch(_ client: APIClient, _ data: Value) async throws -> Value {
    try await client.patch(
      .configMaps, namespace: "default", name: "settings", .merge, ["data": data])["data"]
  }

  private func stored(_ client: APIClient) async throws -> Value {
    try await client.get(.configMaps, namespace: "default", name: "settings")
  }

  @Test("doesn't take a damaged object that it refers to for absent")
  func damagedReference() async throws {
    try await withServer { (client) async throws in
      try await store.set("/registry/namespaces/damaged", "{")
      let error = await #expect(throws: StatusError.self) {
        try await client.create(.configMaps, namespace: "damaged", ["metadata": ["name": "c"]])
      }
      #expect(error?.code == 500)
    }
  }

  @Test("keeps what others wrote meanwhile")
  func patches() async throws {
    try await withServer { (client) async throws in
      #expect(try await patch(client, ["colour": "red"]) == ["colour": "red"])
      #expect(try await patch(client, ["shape": "round"]) == ["colour": "red", "shape": "round"])
      #expect(try await stored(client)["data"] == ["colour": "red", "shape": "round"])
    }
  }

  @Test("changes what the old object shows as unchanged")
  func unchanged() async throws {
    try await withServer { (client) async throws in
      _ = try await patch(client, ["colour": "red"])
      #expect(try await patch(client, ["colour": "blue"]) == ["colour": "blue"])
      #expect(try await stored(client)["data"] == ["colour": "blue"])
    }
  }

  @Test("refuses and takes resource versions by the newest object")
  func versions() async throws {
    try await withServer { (client) async throws in
      let old = try await stored(client)
      _ = try await patch(client, ["colour": "red"])
      var new = try await stored(client)
      new["data"]["shape"] = "round"
      #expect(try await client.update(.configMaps, new)["data"]["shape"] == "round")
      await #expect(throws: StatusError.self) { try await client.update(.configMaps, old) }
    }
  }

  @Test("gives a custom kind no name that another one has got meanwhile")
  func names() async throws {
    try await withServer { (client) async throws in
      let first = try await client.create(.customResourceDefinitions, .definition(ofApplesCalled: "apples"))
      #expect(AnyObjectView(first).condition("NamesAccepted")?["status"] == "True")
      // The server hears of it only now, as it does of what another server writes.
      let release = Task {
        try await Task.sleep(for: .milliseconds(200))
        store.letWatchesGo()
      }
      let second = try await client.create(.customResourceDefinitions, .definition(ofApplesCalled: "pommes"))
      try await release.value
      // Of several names that are taken, the condition tells the last, which is the list's.
      #expect(AnyObjectView(second).condition("NamesAccepted")?["reason"] == "ListKindConflict")
      #expect(AnyObjectView(second).condition("Established")?["status"] == "False")
    }
  }

  @Test("doesn't bring back what was deleted")
  func deleted() async throws {
    try await withServer { (client) async throws in
      try await client.delete(.configMaps, namespace: "default", name: "settings")
      await #expect {
        _ = try await patch(client, ["colour": "red"])
      } throws: { ($0 as? StatusError)?.code == 404 }
    }
  }
}

extension Value {
  /// Defines the kind Apple under a plural of its own: there can be one of them only.
  static func definition(ofApplesCalled plural: String) -> Value {
    [
      "metadata": ["name": Value("\(plural).example.com")],
      "spec": [
        "group": "example.com", "scope": "Namespaced", "names": ["plural": Value(plural), "kind": "Apple"],
        "versions": [
          ["name": "v1", "served": true, "storage": true, "schema": ["openAPIV3Schema": ["type": "object"]]]
        ],
      ],
    ]
  }
}
