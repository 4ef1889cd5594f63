import KubeAPI
import TestKit
import Testing

@testable import KubeClient

@Suite("A server whose cache lags", .timeLimit(.minutes(2)), .needs("curl"))
struct WriteFenceTests {
  private let store = MemoryStore()

  @Test("applies a leader's writes across renewals, and none after another has taken the Lease")
  func leadership() async throws {
    try await ServerFixture.with(store) { _, api in
      let spec: Value = ["holderIdentity": "a", "acquireTime": "2030-01-01T00:00:00.000000Z"]
      let lease = try await api.create(.leases, namespace: "default", ["metadata": ["name": "lock"], "spec": spec])
      let memory = LeaseMemory()
      memory.note(lease)
      func change(_ spec: Value) async throws {
        try await api.patch(.leases, namespace: "default", name: "lock", .merge, ["spec": spec])
      }
      func refusal(_ write: () async throws -> Value) async throws -> Int? {
        try await statusOfRefusal {
          try await LeaseMemory.$current.withValue(memory, operation: write)
        }?.code
      }
      func create(_ name: Value) async throws -> Value {
        try await api.create(.configMaps, namespace: "default", ["metadata": ["name": name]])
      }
      _ = try await api.list(.leases)
      store.holdWatches()
      defer { store.letWatchesGo() }
      try await change(["renewTime": "2030-01-01T00:00:02.000000Z"])
      #expect(try await refusal { try await create("first") } == nil)

      var taken = lease
      taken["spec"] = ["holderIdentity": "b", "acquireTime": "2030-01-01T00:01:00.000000Z"]
      try await store.set("/registry/leases/default/lock", taken.jsonString)
      #expect(try await refusal { try await create("second") } == 412)
      #expect(try await refusal { try await api.delete(.configMaps, namespace: "default", name: "first") } == 412)
      #expect(try await api.find(.configMaps, namespace: "default", name: "first") != nil)
      #expect(try await api.find(.configMaps, namespace: "default", name: "second") == nil)
    }
  }

  @Test("creates objects in a namespace that has changed, and none in one that is terminating, unreadable or gone")
  func namespace() async throws {
    try await ServerFixture.with(store) { _, api in
      let changed = try await api.create(.namespaces, ["metadata": ["name": "team"]])
      var terminating = changed
      terminating["status"]["phase"] = "Terminating"
      _ = try await api.list(.namespaces)
      store.holdWatches()
      defer { store.letWatchesGo() }
      for (stored, code) in [(changed.jsonString, nil), (terminating.jsonString, 403), ("{", 500), (nil, 404)] {
        try await store.set("/registry/namespaces/team", stored)
        let refusal = try await statusOfRefusal {
          try await api.create(.configMaps, namespace: "team", ["metadata": ["generateName": "a"]])
        }
        #expect(refusal?.code == code)
      }
    }
  }
}
