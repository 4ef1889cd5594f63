import Foundation
import HTTPServer
import HostEnvironment
import KubeAPI
import TestKit
import Testing

@testable import APIServer

/// What ends a request that takes too long or is too large, and how a server stops.
@Suite("A request", .timeLimit(.minutes(1)), .needs("curl"))
struct RequestLimitTests {
  @Test("that the store doesn't answer ends after the time that its client gives it: 504")
  func timeout() async throws {
    let store = MemoryStore()
    try await withServer(store) { (server) async throws in
      store.hang()
      let start = MonotonicTime.now
      for path in ["/api/v1/namespaces/default/pods", "/api/v1/namespaces/default/pods/web"] {
        let status = try await call(server, "\(path)?timeout=300ms")
        #expect(status["code"] == 504)
        #expect(status["reason"] == "Timeout")
        #expect(
          status["message"] == "Timeout: request did not complete within the allotted timeout")
      }
      // The client's time, not the server's, which is a minute.
      #expect(MonotonicTime.now - start < .seconds(20))
    }
  }

  @Test("has the server's time, whatever its client asks for")
  func serverTimeout() async throws {
    let store = MemoryStore()
    try await withServer(store, { $0.requestTimeout = .milliseconds(300) }) { (server) async throws in
      store.hang()
      let status = try await call(server, "/api/v1/pods?timeout=1h")
      #expect(status["code"] == 504)
    }
  }

  @Test(
    "with a time that is none is refused",
    arguments: [
      ("soon", "time: invalid duration \"soon\""), ("5", "time: missing unit in duration \"5\""),
    ])
  func malformed(text: String, why: String) async throws {
    try await withServer(MemoryStore()) { (server) async throws in
      let status = try await call(server, "/api/v1/pods?timeout=\(text)")
      #expect(status["code"] == 400)
      #expect(
        status["message"].string == "invalid timeout specified in the request URL - \(why)")
    }
  }

  @Test("that watches lasts as long as its own time-out says")
  func watch() async throws {
    try await withServer(MemoryStore(), { $0.requestTimeout = .seconds(1) }) { (server) async throws in
      let outcome = try await Shell.runApart(
        "curl -sk -o /dev/null -w '%{time_total}' \(authorization(server)) "
          + "'https://127.0.0.1:\(server.port)/api/v1/pods?watch=1&timeoutSeconds=2'")
      #expect(outcome.code == 0)
      #expect(try #require(Double(outcome.output)) >= 2)
    }
  }

  @Test("of more than three megabytes is refused")
  func body() async throws {
    try await withServer(MemoryStore(), { $0.limits.linger = .seconds(30) }) { (server) async throws in
      let outcome = try await Shell.runApart(
        "head -c 3145729 /dev/zero | curl -sk --http1.1 \(authorization(server)) "
          + "-H 'Expect:' -H 'Content-Type: application/json' --data-binary @- "
          + "https://127.0.0.1:\(server.port)/api/v1/namespaces/default/configmaps")
      let status = try Value(json: Array(outcome.output.utf8))
      #expect(status["code"] == 413)
      #expect(status["reason"] == "RequestEntityTooLarge")
      #expect(status["message"] == "Request entity too large: limit is 3145728")
    }
  }

  @Test("beyond as many as are let in is to come again; administrators and streams aren't counted")
  func inFlight() async throws {
    let store = MemoryStore()
    let tokens = TemporaryDirectory()
    try "secret,ann,1,\"readers\"\n".write(
      toFile: tokens.path + "/tokens", atomically: true, encoding: .utf8)
    try await withServer(
      store,
      {
        $0.tokenFile = tokens.path + "/tokens"
        $0.mostReads = 1
        $0.usesPriorityAndFairness = false
        $0.makesStandardObjects = true
      }
    ) { (server) async throws in
      try await Shell.setUp(
        "kubectl create clusterrolebinding readers --clusterrole=view --group=readers",
        environment: server.environment)
      let ann = "curl -sk -i --max-time 30 -H 'Authorization: Bearer secret'"
      let place = "https://127.0.0.1:\(server.port)/api/v1/namespaces/default"
      // The cache tells of the role a moment later.
      for _ in 0..<100 {
        if try await Shell.runApart("\(ann) '\(place)/pods'").output.contains("PodList") { break }
      }
      let watch = Task { try await Shell.runApart("\(ann) '\(place)/pods?watch=1&resourceVersion=0&timeoutSeconds=3'") }
      store.hang()
      let waiting = Task { try await Shell.runApart("\(ann) '\(place)/pods/web?timeout=10s'") }
      // It must be the one that is let in; this question counts, too.
      for _ in 0..<100 {
        let metrics = try await Shell.runApart(
          "curl -sk \(authorization(server)) https://127.0.0.1:\(server.port)/metrics")
        if metrics.output.contains("request_kind=\"readOnly\"} 2") { break }
      }
      var refused = ""
      for _ in 0..<100 where !refused.contains("429") {
        refused = try await Shell.runApart("\(ann) '\(place)/pods/web?timeout=100ms'").output
      }
      #expect(refused.lowercased().contains("retry-after: 1"))
      #expect(refused.contains("Too many requests, please try again later."))
      #expect(try await call(server, "/api/v1/namespaces/default/pods/web?timeout=100ms")["code"] == 504)
      #expect(try await waiting.value.output.contains("504"))
      #expect(try await watch.value.output.contains("200"))
    }
  }

  @Test("is served for a while by a server that stops, which says that it isn't ready")
  func shutdown() async throws {
    try await withServer(MemoryStore(), { $0.shutdownDelay = .seconds(10) }) { (server) async throws in
      let stopping = Task { await server.stop() }
      var text = ""
      for _ in 0..<100 where !text.contains("[-]shutdown failed") {
        text = try await Shell.runApart(
          "curl -sk 'https://127.0.0.1:\(server.port)/readyz?verbose'"
        ).output
      }
      #expect(text.contains("[-]shutdown failed"))
      #expect(try await call(server, "/api/v1/namespaces/default")["kind"] == "Namespace")
      await stopping.value
      #expect(
        try await Shell.runApart("curl -sk https://127.0.0.1:\(server.port)/readyz").code == 7)
    }
  }

  private func authorization(_ server: ServerFixture) -> String {
    "-H \"Authorization: Bearer $(cat \(server.directory.path)/pki/admin.token)\""
  }

  private func call(_ server: ServerFixture, _ target: String) async throws -> Value {
    let outcome = try await Shell.runApart(
      "curl -sk --max-time 30 \(authorization(server)) 'https://127.0.0.1:\(server.port)\(target)'")
    return try Value(json: Array(outcome.output.utf8))
  }

  private func withServer(
    _ store: MemoryStore, _ adjust: (inout KubeAPIServer.Configuration) -> Void = { _ in },
    _ body: (ServerFixture) async throws -> Void
  ) async throws {
    let server = try await ServerFixture(store: store, adjust: adjust)
    do { try await body(server) } catch {
      await server.stop()
      throw error
    }
    await server.stop()
  }
}
