import TestKit
import Testing

@Suite(.needs("martlet", "cluster", "openssl", "kubectl")) struct TrustTests {
  @Test func `every part that speaks TLS trusts what Go trusts`() throws {
    let outcome = try Program(path: Peers.repository + "/Tests/EndToEnd/Access/trust.py").run(
      [try #require(Peers.martlet).path, try #require(Peers.kubectl).path], seconds: 600)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }

  @Test(.needs("python-clients", "kubernetes", "etcd", "etcdctl"))
  func `a credential that has ended is refused, as by etcd and Kubernetes`() throws {
    let (python, martlet) = (try #require(Peers.python), try #require(Peers.martlet))
    let script = Peers.repository + "/Tests/EndToEnd/Access/credentials.py"
    let outcome = try python.run([script, martlet.path], seconds: 600)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
