import ClusterPlan
import KubeAPI
import Primitives
import Testing

@testable import PastObjects

@Suite struct StoredNetworkTests {
  @Test func kubeadmsSettingsAreTakenAsTheyAre() throws {
    let settings = "networking: {podSubnet: 10.32.0.0/12, serviceSubnet: 10.96.0.0/16, dnsDomain: corp.example}"
    let found = try #require(StoredNetwork(own: .null, kubeadm: settings, services: [], nodes: ["10.32.1.0/24"]))
    let expected = ["cluster-cidr": "10.32.0.0/12", "service-cidr": "10.96.0.0/16", "cluster-domain": "corp.example"]
    #expect(found.network.values == expected && found.nodeRanges == nil)
  }

  @Test func aGuessCoversAllNodesAndOnlyAFlagThatDoesTooCorrectsIt() throws {
    let found = try #require(
      StoredNetwork(own: .null, kubeadm: nil, services: ["10.50.0.0/16"], nodes: ["10.43.0.0/24", "10.42.7.0/24"]))
    #expect(found.network.pods.flagValue == "10.42.0.0/15")
    func corrected(_ range: String) throws -> String {
      try RangePlan(pods: range, services: nil).correcting(found.network, nodeRanges: found.nodeRanges ?? []).pods
        .flagValue
    }
    #expect(try corrected("10.40.0.0/14") == "10.40.0.0/14")
    #expect(throws: StartFailure.self) { try corrected("10.42.0.0/16") }
  }
}
