import Foundation
import TestKit
import Testing

/// Kubernetes' own Python client, which knows nothing of whom it talks to.
@Suite(.serialized, .needs("cluster"))
struct OfficialClientTests {
  @Test("finds every controller and subresource that the guide names", .needs("python-clients"))
  func everything() throws {
    let cluster = try LocalClusterFixture()
    defer { cluster.stop() }
    let script = Peers.repository + "/Tests/EndToEnd/Orchestrator/official.py"
    let outcome = try Peers.python!.run(
      [script, cluster.directory + "/kubeconfig", "busybox"],
      environment: ["PYTHONDONTWRITEBYTECODE": "1"], seconds: 600)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
