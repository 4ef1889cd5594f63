import KubeAPI
import Testing

@testable import Doctor

@Suite struct VerdictFactsTests {
  @Test func onlyAHealthyOrStartingClusterPasses() {
    let reasons = ["healthy", "starting", "failing", "unknown", "newer"].map { level in
      VerdictFacts(status: ["verdict": Value(level), "headlines": ["Text"]]).findings[0].reason
    }
    #expect(reasons == [nil, nil, "ClusterFailing", "ClusterUnknown", "ClusterUnknown"])
  }
}
