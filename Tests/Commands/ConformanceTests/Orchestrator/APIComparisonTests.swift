import TestKit
import Testing

@Suite(
  .enabled(if: Peers.kubernetes("kubeadm") != nil, "there is no Kubernetes; Scripts/prepare/fetch-peers fetches it"),
  .enabled(if: Peers.python != nil, "there is no Python; Scripts/prepare/fetch-peers sets it up"))
struct APIComparisonTests {
  @Test func `responses differ from kube-apiserver's only in the documented ways`() throws {
    let script = Peers.repository + "/Tests/Commands/APIComparison/compare.py"
    let (python, martlet) = (try #require(Peers.python), try #require(Peers.martlet))
    let outcome = try python.run(["-B", script, martlet.path], seconds: 900)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
