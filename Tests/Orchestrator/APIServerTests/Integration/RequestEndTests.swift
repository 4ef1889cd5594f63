import KubeAPI
import Synchronization
import TestKit
import Testing

@testable import RequestHandlers

@Suite("The end of a request", .timeLimit(.minutes(1)), .serialized, .needs("curl"))
struct RequestEndTests {
  private func withServer(_ body: (ServerFixture) async throws -> Void) async throws {
    let server = try await ServerFixture(store: MemoryStore())
    do { try await body(server) } catch { Issue.record(error) }
    await server.stop()
  }

  @Test("leaves no watcher behind, even where no event was ever asked for", arguments: ["--http1.1", "--http2"])
  func watchers(version: String) async throws {
    try await withServer { server in
      let path = "/api/v1/namespaces/quiet/configmaps?watch=1"
      #expect(try await server.ask(path, "\(version) --head").status == 200)
      #expect(try await server.ask(path + "&timeoutSeconds=1", version).status == 200)
      while server.cache.state.withLock({ $0.resources["/registry/configmaps/"]?.watchers.isEmpty }) == false {
        try await Task.sleep(for: .milliseconds(10))
      }
    }
  }

  @Test("comes by the client's own time limit", arguments: ["--http1.1", "--http2"])
  func timeLimit(version: String) async throws {
    try await withServer { server in
      let answer = try await server.ask("/api/v1/namespaces/default?resourceVersion=999999&timeout=100ms", version)
      #expect(try Value(json: answer.body)["message"].string?.contains("within the allotted timeout") == true)
    }
  }
}
