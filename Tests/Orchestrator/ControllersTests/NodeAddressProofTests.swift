import KubeAPI
import NIOCore
import Testing

@testable import Controllers

@Suite("Addresses in a node's certificate") struct NodeAddressProofTests {
  private func node(_ name: String, _ addresses: [String]) -> Value {
    let status: Value = [
      "addresses": .array(addresses.map { ["address": Value($0)] }),
      "daemonEndpoints": ["kubeletEndpoint": ["Port": 10_250]],
    ]
    return ["metadata": ["name": Value(name)], "spec": ["podCIDRs": ["10.244.0.0/24"]], "status": status]
  }

  private func candidates(_ claimed: [String], service: Value) -> [String] {
    let own = node("own", claimed)
    return NodeAddressProof.candidates(
      of: own, nodes: [own, node("other", ["192.0.2.2"])], services: [["spec": service]], apiServers: ["192.0.2.3"]
    ).compactMap(\.ipAddress)
  }

  @Test(arguments: ["192.0.2.2", "::ffff:192.0.2.2", "192.0.2.3", "10.96.0.1", "10.244.0.7", "127.0.0.1", "kubernetes"])
  func `another's address is left out`(claimed: String) {
    #expect(candidates(["192.0.2.1", claimed], service: ["clusterIPs": ["10.96.0.1"]]) == ["192.0.2.1"])
  }

  @Test func `a port that a Service forwards proves nothing`() {
    #expect(candidates(["192.0.2.1"], service: ["ports": [["nodePort": 10_250]]]).isEmpty)
    #expect(candidates(["192.0.2.1"], service: ["type": "LoadBalancer", "ports": [["port": 10_250]]]).isEmpty)
    #expect(candidates(["192.0.2.1"], service: ["externalIPs": ["192.0.2.1"], "ports": [["port": 10_250]]]).isEmpty)
    #expect(candidates(["192.0.2.1"], service: ["ports": [["port": 10_250]]]) == ["192.0.2.1"])
  }
}
