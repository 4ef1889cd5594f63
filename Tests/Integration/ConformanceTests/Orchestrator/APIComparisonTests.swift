import TestKit
import Testing

@Suite(.needs("martlet", "openssl", "etcd", "kubectl", "kubernetes", "python-clients"))
struct APIComparisonTests {
  @Test func `responses differ from kube-apiserver's only in the documented ways`() throws {
    let script = Peers.repository + "/Tests/EndToEnd/APIComparison/compare.py"
    let (python, martlet) = (try #require(Peers.python), try #require(Peers.martlet))
    let outcome = try python.run(["-B", script, martlet.path], seconds: 900)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
