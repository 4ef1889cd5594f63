import KubeAPI
import Testing

@testable import ServiceProxy

@Suite struct ServiceRangeRuleTests {
  @Test func `a ServiceCIDR that covers the node or its pods drops nothing`() {
    let ranges = ["10.96.0.0/12", "192.168.1.0/24", "10.244.0.0/28", "10.0.0.0/8"]
    let node: Value = [
      "spec": ["podCIDRs": ["10.244.0.0/24"]],
      "status": ["addresses": [["address": "192.168.1.11"], ["address": "n1"]]],
    ]
    let rules = RuleSet([ServicePort](), blocks: ranges.map { ["spec": ["cidrs": [Value($0)]]] }, node: node)
    #expect(rules.serviceNetworks == ["10.96.0.0/12"])
    #expect(rules.conflictingNetworks == ["10.0.0.0/8", "192.168.1.0/24", "10.244.0.0/28"])
  }
}
