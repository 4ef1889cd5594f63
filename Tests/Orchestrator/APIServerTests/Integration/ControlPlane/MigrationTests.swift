import Controllers
import EtcdTransport
import KubeAPI
import KubeClient
import Logging
import TestKit
import Testing

@testable import RequestHandlers

@Suite("Storage version migrations", .timeLimit(.minutes(2)), .needs("curl"))
struct MigrationTests {
  private let gadgets: ResourceType = ResourceType(
    GroupVersionKind(group: "example.com", version: "v1", kind: "Gadget"), plural: "gadgets", isNamespaced: false)
  private let definitionName: String = "gadgets.example.com"

  private func versions(storing stored: String) -> Value {
    let schema: Value = ["openAPIV3Schema": ["type": "object"]]
    let versions: [Value] = ["v1", "v2"].map { (name: String) -> Value in
      ["name": Value(name), "served": true, "storage": Value(name == stored), "schema": schema]
    }
    return .array(versions)
  }

  private func define(_ admin: APIClient) async throws {
    let spec: Value = [
      "group": "example.com", "scope": "Cluster", "names": ["kind": "Gadget", "plural": "gadgets"],
      "versions": versions(storing: "v1"),
    ]
    try await admin.create(.customResourceDefinitions, ["metadata": ["name": Value(definitionName)], "spec": spec])
  }

  private func gadget(_ name: String) -> Value {
    ["apiVersion": "example.com/v1", "kind": "Gadget", "metadata": ["name": Value(name)]]
  }

  private func migration(_ resource: Value, group: Value = "") -> Value {
    ["metadata": ["name": resource], "spec": ["resource": ["group": group, "resource": resource]]]
  }

  private func stored(_ key: String, in store: MemoryStore) async throws -> [UInt8] {
    try #require(try await store.get(key).record).value
  }

  @Test func `a migration rewrites outdated records, and leaves the others alone`() async throws {
    let store: MemoryStore = MemoryStore()
    try await ServerFixture.with(store, version: .v137) { server, admin in
      try await define(admin)
      // The list has a second page.
      for index in 0..<210 {
        try await store.set("/registry/example.com/gadgets/g\(index)", gadget("g\(index)").jsonString)
      }
      let patch: Value = ["spec": ["versions": versions(storing: "v2")]]
      try await admin.patch(.customResourceDefinitions, name: definitionName, .merge, patch)
      // kube-apiserver ends its JSON with a line feed.
      let foreignKey: String = "/registry/configmaps/default/foreign"
      let foreign: Value = [
        "kind": "ConfigMap", "apiVersion": "v1", "metadata": ["name": "foreign", "namespace": "default", "uid": "1"],
      ]
      try await store.set(foreignKey, foreign.jsonString + "\n")
      let own: Value = try await admin.create(.configMaps, namespace: "default", ["metadata": ["name": "own"]])
      for object in [migration("gadgets", group: "example.com"), migration("configmaps"), migration("bindings")] {
        try await admin.create(.storageVersionMigrations, object)
      }
      var log: Logger = Logger(label: "test")
      log.logLevel = .critical
      let client: APIClient = try server.client(of: "controller-manager.kubeconfig")
      client.servedVersion.current = .v137
      let manager: ControllerManager = ControllerManager(client: client, identity: "test", log: log)
      let work: Task<Void, Never> = Task { await manager.run() }
      defer { work.cancel() }
      var ended: [MigrationView] = []
      try await waitFor("the end of the migrations") {
        ended = try await admin.list(.storageVersionMigrations)["items"].elements.map(MigrationView.init)
        return ended.allSatisfy { $0.hasEnded && !$0.isRunning }
      }
      #expect(ended.map(\.hasSucceeded) == [false, true, true])
      for index in 0..<210 {
        let record: [UInt8] = try await stored("/registry/example.com/gadgets/g\(index)", in: store)
        #expect(try Value(json: record)["apiVersion"] == "example.com/v2")
      }
      let definition: Value = try await admin.get(.customResourceDefinitions, name: definitionName)
      #expect(definition["status"]["storedVersions"] == ["v2"])
      #expect(AnyObjectView(definition).condition("StorageMigrating")?["reason"] == "MigrationSucceeded")
      #expect(try await !ForeignRecord.isOne(stored(foreignKey, in: store)))
      #expect(try await admin.get(.configMaps, namespace: "default", name: "own") == own)
    }
  }

  @Test func `a server whose cache lags stores nothing in the version that a migration has left`() async throws {
    let store: MemoryStore = MemoryStore()
    try await ServerFixture.with(store, version: .v137) { _, admin in
      try await define(admin)
      try await admin.create(gadgets, gadget("old"))
      let key: String = SchemeSource.definitions + definitionName
      var definition: Value = try Value(json: try await stored(key, in: store))
      definition["spec"]["versions"] = versions(storing: "v2")
      store.holdWatches()
      try await store.set(key, definition.jsonString)
      try await admin.create(gadgets, gadget("before"))
      definition["status"]["conditions"].append(["type": "StorageMigrating", "status": "True"])
      try await store.set(key, definition.jsonString)
      #expect(try await statusOfRefusal { try await admin.create(gadgets, gadget("after")) }?.code == 429)
      let rewrite: StatusError? = await #expect(throws: StatusError.self) {
        try await admin.rewrite(gadgets, ObjectKey(namespace: "", name: "old"))
      }
      #expect(rewrite?.code == 429)
      store.letWatchesGo()
    }
  }

  @Test func `the spec, the checkpoint and the outcome of a migration can't change`() async throws {
    try await ServerFixture.with(version: .v137) { _, admin in
      func refusal(_ patch: Value, subresource: String? = "status") async throws -> String {
        try await statusOfRefusal {
          try await admin.patch(.storageVersionMigrations, name: "pods", .merge, patch, subresource: subresource)
        }?.message ?? ""
      }
      var invalid: Value = migration("pods", group: "No_Group")
      invalid["spec"]["resource"]["resource"] = ""
      let error: StatusError? = try await statusOfRefusal { try await admin.create(.storageVersionMigrations, invalid) }
      #expect(error?.details?.causes.map(\.field) == ["spec.resource.resource", "spec.resource.group"])
      try await admin.create(.storageVersionMigrations, migration("pods"))
      #expect(try await refusal(["spec": ["resource": ["group": "apps"]]], subresource: nil).contains("immutable"))
      #expect(try await refusal(["status": ["resourceVersion": "07"]]).contains("not well formed: 07"))
      let success: Value = [
        "type": "Succeeded", "status": "True", "reason": "Done", "lastTransitionTime": "2026-01-01T00:00:00Z",
      ]
      #expect(try await refusal(["status": ["resourceVersion": "7", "conditions": [success]]]) == "")
      #expect(try await refusal(["status": ["resourceVersion": "8"]]).contains("immutable"))
      #expect(try await refusal(["status": ["conditions": []]]).contains("Success condition cannot be set to false"))
    }
  }
}
