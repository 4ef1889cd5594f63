import NIOCore
import Primitives
import Testing

@testable import ClusterDNS

@Suite struct UpstreamTests {
  @Test func aDeadServerComesLastUntilItAnswersAProbe() {
    var health = UpstreamHealth<String>()
    func plan(at time: Int) -> String {
      let plan = health.plan(["a", "b"], now: .milliseconds(time))
      return plan.order.joined() + "/" + plan.probes.joined()
    }
    #expect(plan(at: 0) == "ab/")
    let changes = [health.record("a", hasAnswered: false), health.record("a", hasAnswered: false)]
    #expect(changes == [true, false])
    #expect([10, 20, 510].map(plan) == ["ba/a", "ba/", "ba/a"])
    _ = health.record("b", hasAnswered: false)
    #expect(plan(at: 520) == "ab/b")
    _ = health.record("a", hasAnswered: true)
    #expect(plan(at: 2_000) == "ab/b")
  }

  @Test func theLongestStubDomainWins() throws {
    let stubs = try ["Corp.=10.0.0.1,fd00::1", "lab.corp=10.0.0.2:8600", "lab.corp=[fd00::2]:54"].map(StubDomain.init)
    let ports = ["corp", "a.corp.", "a.lab.corp", "xcorp"].map {
      StubDomain.servers(for: $0, among: stubs)?.map(\.port)
    }
    #expect(ports == [[53, 53], [53, 53], [8_600, 54], nil])
  }

  @Test(arguments: ["", "corp", "corp=", "=10.0.0.1", "corp=ns.corp", "corp=10.0.0.1:0", "corp=10.0.0.1,", "a b=::1"])
  func aMalformedStubDomainIsRefused(text: String) { #expect(throws: UsageFailure.self) { try StubDomain(text) } }
}
