import KubeAPI
import Testing

@testable import Doctor

@Suite struct VerdictFactsTests {
  @Test func onlyAHealthyOrStartingClusterPasses() {
    let reasons = ["healthy", "starting", "failing", "unknown", "newer"].map { level in
      VerdictFacts(status: ["verdict": Value(level), "headlines": ["Text"]], machine: "a").findings[0].reason
    }
    #expect(reasons == [nil, nil, "ClusterFailing", "ClusterUnknown", "ClusterUnknown"])
  }

  @Test func onlyAFaultOfThisMachineIsAFailure() {
    let site: Value = ["kind": "Ingress", "namespace": "shop", "name": "web", "summary": "broken", "failing": true]
    let status: Value = [
      "verdict": "failing", "headlines": ["Text"], "applications": ["items": [site]],
      "faults": [["machine": "a", "cause": "On a"], ["machine": "b", "cause": "On b"]],
    ]
    let findings = ["b", "c"].flatMap { VerdictFacts(status: status, machine: $0).findings }
    #expect(findings.map(\.status) == [.failure, .warning])
    #expect(findings.map(\.cause) == ["On b", "On a. On b"].map { "Text. \($0). Ingress shop/web: broken" })
  }
}
