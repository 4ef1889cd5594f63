import Prometheus
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// What clients without rights can and can't do to a server.
@Suite(.timeLimit(.minutes(2)), .needs("curl")) struct StrangerTests {
  @Test("Labels of metrics are escaped by bytes")
  func escaping() {
    #expect(Array(PrometheusText.escaped("a\r\nb").utf8) == Array("a\r\\nb".utf8))
    #expect(Array(PrometheusText.escaped("\"\u{301}\\\u{301}").utf8) == Array("\\\"\u{301}\\\\\u{301}".utf8))
  }

  @Test("Labels of metrics hold nothing that an anonymous client invented")
  func inventedPaths() async throws {
    let server = try await ServerFixture(store: MemoryStore())
    let paths = [
      "/api/v1/namespaces/n/pods/p/invented%0D%0Ab", "/api/v1/invented", "/api/invented/pods",
      "/apis/invented/v1/pods", "/api/v1/namespaces/n/pods/p/log",
    ]
    for path in paths { _ = await curl(server, path) }
    let page = await curl(server, "/metrics", asAdministrator(server))
    await server.stop()
    #expect(!page.contains("invented"))
    #expect(page.contains(#"resource="other""#))
    #expect(page.contains(#"resource="pods",subresource="log""#))
  }

  @Test("Without Node in --authorization-mode, a node has only the rights of its roles", arguments: [true, false])
  func nodes(authorizesNodes: Bool) async throws {
    let server = try await ServerFixture(store: MemoryStore()) { $0.authorizesNodes = authorizesNodes }
    let asNode = " -H 'Impersonate-User: system:node:node-1' -H 'Impersonate-Group: system:nodes'"
    let answer = await curl(server, "/api/v1/pods?fieldSelector=spec.nodeName=node-1", asAdministrator(server) + asNode)
    await server.stop()
    #expect(answer.contains(authorizesNodes ? "PodList" : "Forbidden"), "\(answer)")
  }

  private func asAdministrator(_ server: ServerFixture) -> String {
    "-H \"Authorization: Bearer $(cat \(server.directory.path)/pki/admin.token)\""
  }

  /// The body of the answer; empty without one.
  private func curl(_ server: ServerFixture, _ path: String, _ flags: String = "") async -> String {
    (try? await Shell.runApart("curl -sk \(flags) 'https://127.0.0.1:\(server.port)\(path)'").output) ?? ""
  }
}
