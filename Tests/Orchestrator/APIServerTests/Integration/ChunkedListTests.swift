import KubeAPI
import KubeClient
import TestKit
import Testing

/// Lists that come in chunks.
@Suite("A chunked list", .timeLimit(.minutes(1)), .needs("curl"))
struct ChunkedListTests {
  private let store = MemoryStore()

  private func withServer(
    responseBytes: Int = APIClient.Limits.responseBytes, _ body: (APIClient) async throws -> Void
  ) async throws {
    let server = try await ServerFixture(store: store)
    do {
      try await body(
        try APIClient(
          Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test", responseBytes: responseBytes))
    } catch {
      await server.stop()
      throw error
    }
    await server.stop()
  }

  /// All chunks' names, each chunk a list.
  private func chunks(_ client: APIClient, between: () async throws -> Void = {}) async throws -> [[String]] {
    var chunks: [[String]] = []
    var next = ""
    repeat {
      let answer = try await client.text(
        "/api/v1/namespaces/default/configmaps?labelSelector=colour%3Dred&limit=1\(next)")
      #expect(answer.status == 200)
      let list = try Value(json: Array(answer.text.utf8))
      chunks.append(list["items"].elements.compactMap { $0["metadata"]["name"].string })
      let token = list["metadata"]["continue"].string ?? ""
      next = token.isEmpty ? "" : "&continue=\(token)"
      try await between()
    } while !next.isEmpty && chunks.count < 10
    return chunks
  }

  /// Controllers whose kinds had outgrown one answer never began to work.
  @Test("is what a client makes of one that is too large")
  func tooLarge() async throws {
    try await withServer(responseBytes: 64 << 10) { (client) async throws in
      for number in 0..<230 {
        try await client.create(
          .configMaps, namespace: "default",
          ["metadata": ["name": Value("c\(number)")], "data": ["a": Value(String(repeating: "x", count: 100))]])
      }
      let list = try await client.list(.configMaps, namespace: "default")
      #expect(Set(list["items"].elements.compactMap { $0["metadata"]["name"].string }).count == 230)
      #expect(list["metadata"]["continue"].isNull && list["metadata"]["resourceVersion"].string != nil)
    }
  }

  @Test("of a selector's matches reads the store only where something has changed")
  func selector() async throws {
    try await withServer { (client) async throws in
      func make(_ name: String, _ colour: Value) async throws {
        try await client.create(
          .configMaps, namespace: "default", ["metadata": ["name": Value(name), "labels": ["colour": colour]]])
      }
      for name in ["a", "c", "e"] { try await make(name, "red") }
      for name in ["b", "d"] { try await make(name, "blue") }
      let place = "registry/configmaps/default"
      // A cache that is late makes a list read the store.
      var isSpared = false
      for _ in 0..<5 where !isSpared {
        let before = store.handedOut(below: place)
        #expect(try await chunks(client) == [["a"], ["c"], ["e"]])
        isSpared = store.handedOut(below: place) == before
      }
      #expect(isSpared)
      // A list shows what was there when it began.
      var count = 0
      let changing = try await chunks(client) {
        count += 1
        try await make("f\(count)", "red")
      }
      #expect(changing == [["a"], ["c"], ["e"]])
    }
  }
}
