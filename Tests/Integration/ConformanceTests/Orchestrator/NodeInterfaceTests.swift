import TestKit
import Testing

/// The quick cases of `Tests/EndToEnd/Nodes`, which share one cluster.
@Suite(.needs("containerd", "kubernetes", "python-clients", "registry", "machines"))
struct NodeInterfaceTests {
  @Test("runtimes and plug-ins work through kubelet's interfaces")
  func quickCases() throws {
    let script = Program(path: Peers.repository + "/Scripts/find-bugs/node-cases")
    let outcome = try script.run(["--quick", "--binary", try #require(Peers.martlet).path], seconds: 1200)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
