import Foundation
import TestKit
import Testing

@Suite(.needs("martlet", "root", "containerd"))
struct LayerComparisonTests {
  @Test func `the same archives give the same files as in containerd`() throws {
    let script = Peers.repository + "/Tests/EndToEnd/Orchestrator/layers.py"
    let martlet = try #require(Peers.martlet)
    let outcome = try Program(path: "/usr/bin/unshare").run(
      ["--mount", "--net", "--pid", "--kill-child", "--mount-proc", "python3", script, martlet.path], seconds: 240)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
