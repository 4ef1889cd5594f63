import TestKit
import Testing

@Suite(.needs("martlet", "openssl", "etcd", "kubectl", "kubernetes", "python-clients"))
struct APIComparisonTests {
  @Test func `responses differ from kube-apiserver's only in the documented ways`() throws {
    try run("compare.py")
  }

  @Test func `trust bundles and requests for pod certificates get kube-apiserver's responses`() throws {
    try run("pod_certificates.py")
  }

  @Test func `odd names and numbers in the samples' fields shape no URL, and stop no controller`() throws {
    try run("odd_fields.py")
  }

  @Test func `an admission configuration has the same effects as in kube-apiserver`() throws {
    try run("admission_files.py")
  }

  private func run(_ name: String) throws {
    let script = Peers.repository + "/Tests/EndToEnd/APIComparison/" + name
    let (python, martlet) = (try #require(Peers.python), try #require(Peers.martlet))
    let outcome = try python.run(["-B", script, martlet.path], seconds: 900)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
