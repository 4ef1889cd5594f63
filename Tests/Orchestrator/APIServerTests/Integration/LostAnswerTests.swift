import KubeAPI
import KubeClient
import TestKit
import Testing

@Suite("A write whose answer from the store is lost", .timeLimit(.minutes(2)), .needs("curl"))
struct LostAnswerTests {
  enum Meanwhile: CaseIterable { case nothing, touched, deleted }

  private let store = MemoryStore()
  private let prefix = "/registry/configmaps/default/"

  private func lose(_ api: APIClient, _ meanwhile: Meanwhile, isApplied: Bool = true) {
    store.loseAnswer(below: prefix, isApplied: isApplied) { [prefix] key in
      let name = String(key.dropFirst(prefix.count))
      switch meanwhile {
      case .nothing: break
      case .touched:
        try await api.patch(.configMaps, namespace: "default", name: name, .merge, ["data": ["seen": "yes"]])
      case .deleted: try await api.delete(.configMaps, namespace: "default", name: name)
      }
    }
  }

  @discardableResult
  private func create(_ api: APIClient, _ metadata: Value) async throws -> Value {
    try await api.create(.configMaps, namespace: "default", ["metadata": metadata])
  }

  @Test("creates one object, once")
  func creation() async throws {
    try await ServerFixture.with(store) { _, api in
      for (meanwhile, isApplied) in Meanwhile.allCases.map({ ($0, true) }) + [(.nothing, false)] {
        let base = "\(meanwhile)-\(isApplied)-"
        lose(api, meanwhile, isApplied: isApplied)
        let made = AnyObjectView(try await create(api, ["generateName": Value(base)]))
        let found = try await api.listMetadata(.configMaps, namespace: "default") { $0.name.hasPrefix(base) }
        #expect(found.map(\.uid) == (meanwhile == .deleted ? [] : [made.uid]))
      }
    }
  }

  @Test("doesn't bring back a deleted object by arriving after its retry")
  func lateCreation() async throws {
    try await ServerFixture.with(store) { _, api in
      // As if another server had lost an answer before.
      try await store.set("/registry/creationepoch", "{}")
      try await create(api, ["name": "first"])
      lose(api, .nothing, isApplied: false)
      try await create(api, ["name": "late"])
      try await api.delete(.configMaps, namespace: "default", name: "late")
      _ = try await store.swap(#require(store.lostSwap))
      #expect(try await api.find(.configMaps, namespace: "default", name: "late") == nil)
    }
  }

  @Test("evicts no pod past its budget that has become ready meanwhile", arguments: [true, false])
  func eviction(hasBudget: Bool) async throws {
    try await ServerFixture.with(store) { _, api in
      let metadata: Value = ["name": "web"]
      _ = try? await api.create(.serviceAccounts, namespace: "default", ["metadata": ["name": "default"]])
      try await api.create(
        .pods, namespace: "default", ["metadata": metadata, "spec": ["containers": [["name": "a", "image": "a"]]]])
      if hasBudget {
        let budget: Value = ["metadata": metadata, "spec": ["minAvailable": 1, "selector": [:]]]
        try await api.create(.disruptionBudgets, namespace: "default", budget)
      }
      store.loseAnswer(below: "/registry/pods/", isApplied: false) { _ in
        let status: Value = ["phase": "Running", "conditions": [["type": "Ready", "status": "True"]]]
        try await api.patch(.pods, namespace: "default", name: "web", .merge, ["status": status], subresource: "status")
      }
      let status = try await statusOfRefusal {
        try await api.create(.pods, namespace: "default", ["metadata": metadata], name: "web", subresource: "eviction")
      }
      #expect(status?.code == (hasBudget ? 429 : nil))
      #expect(try await (api.find(.pods, namespace: "default", name: "web") != nil) == hasBudget)
    }
  }

  @Test("appends once, is no conflict, and invites no retry")
  func update() async throws {
    try await ServerFixture.with(store) { _, api in
      try await create(api, ["name": "list", "finalizers": ["a.test/first"]])
      lose(api, .touched)
      let append: Value = [["op": "add", "path": "/metadata/finalizers/-", "value": "a.test/second"]]
      let status = try await statusOfRefusal {
        try await api.patch(.configMaps, namespace: "default", name: "list", .json, append)
      }
      #expect(status?.code == 500 && (status?.details?.retryAfterSeconds ?? 0) == 0)
      var object = try await api.get(.configMaps, namespace: "default", name: "list")
      #expect(AnyObjectView(object).finalizers == ["a.test/first", "a.test/second"])

      object["data"] = ["count": "1"]
      lose(api, .touched)
      #expect(try await statusOfRefusal { try await api.update(.configMaps, object) }?.code == 500)
    }
  }

  @Test("takes another client's identical write for its own only if it is idempotent")
  func identicalWrite() async throws {
    try await ServerFixture.with(store) { _, api in
      var counter = try await create(api, ["name": "counter"])
      counter["data"] = ["count": "1"]
      store.loseAnswer(below: prefix, isApplied: false) { [counter] _ in try await api.update(.configMaps, counter) }
      #expect(try await statusOfRefusal { try await api.update(.configMaps, counter) }?.code == 500)

      lose(api, .nothing)
      let reset: Value = ["data": ["count": "0"]]
      let patched = try await api.patch(.configMaps, namespace: "default", name: "counter", .merge, reset)
      #expect(patched["data"] == reset["data"])
    }
  }

  @Test("doesn't delete the next object of that name")
  func deletion() async throws {
    try await ServerFixture.with(store) { _, api in
      try await create(api, ["name": "twice"])
      store.loseAnswer(below: prefix) { _ in try await create(api, ["name": "twice"]) }
      try await api.delete(.configMaps, namespace: "default", name: "twice")
      #expect(try await api.find(.configMaps, namespace: "default", name: "twice") != nil)
    }
  }
}
