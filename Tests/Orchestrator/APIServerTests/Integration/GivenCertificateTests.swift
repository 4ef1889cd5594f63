import Foundation
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// A server whose identity others have made, as Kubernetes' envtest does it.
@Suite("A server with certificates of others", .timeLimit(.minutes(1)), .needs("curl"))
struct GivenCertificateTests {
  @Test("shows them, knows their clients, and takes pods where nobody makes service accounts")
  func envtest() async throws {
    let folder = TemporaryDirectory()
    let others = try ClusterPKI(directory: folder.path)
    let shown = try others.ensureServer(hosts: ["127.0.0.1"])
    let client = try others.ensureAdmin()
    let server = try await ServerFixture(store: MemoryStore()) {
      $0.certificateFiles = (shown.certificatePath, shown.keyPath)
      $0.clientAuthorityFile = others.authorityPath
      $0.givesServiceAccounts = false
    }
    let pod = #"{"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "busybox"}]}}"#
    let outcome = try await Shell.runApart(
      "curl -s -o /dev/null -w '%{http_code}' --cacert \(others.authorityPath) --cert \(client.certificatePath) "
        + "--key \(client.keyPath) -H 'Content-Type: application/json' -d '\(pod)' "
        + "https://127.0.0.1:\(server.port)/api/v1/namespaces/kube-system/pods")
    #expect(outcome.output == "201")
    await server.stop()
  }
}
