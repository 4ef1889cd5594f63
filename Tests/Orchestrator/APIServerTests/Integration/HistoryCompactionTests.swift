import KubeAPI
import KubeClient
import Primitives
import TestKit
import Testing

@testable import APIServer

/// Who compacts the store, and what clients are told whose revision is gone.
@Suite("The store's history", .timeLimit(.minutes(1)), .needs("curl"))
struct HistoryCompactionTests {
  private let store = MemoryStore()

  /// Changes something, and tells where the store is then.
  private func write() async throws -> Revision {
    try await store.set("/registry/a", "b")
    return try await store.currentRevision()
  }

  @Test("is compacted to where the store was an interval before")
  func interval() async throws {
    var compactor = HistoryCompactor(store: store)
    _ = try await write()
    #expect(try await compactor.takeTurn() == nil)
    let first = try await store.currentRevision()
    _ = try await write()
    #expect(try await compactor.takeTurn() == first)
    #expect(store.compacted == first)
    let second = try await store.currentRevision()
    _ = try await write()
    #expect(try await compactor.takeTurn() == second)
    #expect(store.compacted == second)
  }

  @Test("is compacted by one server at a time, and by another when that has gone")
  func several() async throws {
    var one = HistoryCompactor(store: store)
    var another = HistoryCompactor(store: store)
    #expect(try await one.takeTurn() == nil)
    #expect(try await another.takeTurn() == nil)
    let first = one.past
    _ = try await write()
    #expect(try await one.takeTurn() == first)
    // Its place in the history is newer, but the other one was there.
    let place = try await write()
    #expect(try await another.takeTurn() == nil)
    #expect(store.compacted == first)
    _ = try await write()
    #expect(try await another.takeTurn() == place)
    // The first one comes back, and finds that it was replaced.
    #expect(try await one.takeTurn() == nil)
    #expect(store.compacted == place)
  }

  @Test("that is gone expires old versions and tokens, from which lists can go on")
  func expiry() async throws {
    try await withServer { (old, client) async throws in
      let path = "/api/v1/namespaces/default/configmaps?limit=1"
      let page = try Value(json: Array(try await client.text(path).text.utf8))
      let token = try #require(page["metadata"]["continue"].string)
      while store.compacted <= old { try await Task.sleep(for: .milliseconds(5)) }
      let list = try await client.text(path + "&resourceVersionMatch=Exact&resourceVersion=\(old)")
      #expect(list.status == 410)
      let status = try Value(json: Array(list.text.utf8))
      #expect(status["reason"] == "Expired")
      #expect(status["message"] == "The resourceVersion for the provided list is too old.")
      var rest = try await client.text(path + "&continue=\(token)")
      while rest.status == 200 { rest = try await client.text(path + "&continue=\(token)") }
      #expect(rest.status == 410)
      let expired = try Value(json: Array(rest.text.utf8))
      #expect(expired["reason"] == "Expired")
      let next = try #require(expired["metadata"]["continue"].string)
      let end = try await client.text(path + "&continue=\(next)")
      #expect(end.status == 200)
      #expect(try Value(json: Array(end.text.utf8))["items"][0]["metadata"]["name"] == "b")
    }
  }

  /// Runs a server that compacts all the time, with two objects, which were there at the revision handed over.
  private func withServer(_ body: (Revision, APIClient) async throws -> Void) async throws {
    let server = try await ServerFixture(store: store) { $0.compactionInterval = .milliseconds(20) }
    do {
      let client = try APIClient(
        Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
      for name in ["a", "b"] as [Value] {
        try await client.create(.configMaps, namespace: "default", ["metadata": ["name": name]])
      }
      try await body(try await store.currentRevision(), client)
    } catch {
      await server.stop()
      throw error
    }
    await server.stop()
  }
}
