import TestKit
import Testing

@Suite(.needs("martlet", "root"))
struct UpgradeCheckTests {
  @Test func `an upgrade waits until a changed default is mended or waived`() throws {
    let script = Peers.repository + "/Tests/EndToEnd/Orchestrator/upgrade_check.py"
    let martlet = try #require(Peers.martlet)
    let outcome = try PrivateNetwork().run(
      Program(path: "/usr/bin/python3"), ["-B", script, martlet.path], seconds: 240)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
