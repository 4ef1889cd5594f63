import KubeAPI
import Testing

@testable import Doctor

@Suite("Load balancers that an upgrade changes") struct BalancerUpgradeTests {
  private var service: Value = [
    "metadata": ["namespace": "shop", "name": "web"],
    "spec": [
      "type": "LoadBalancer", "clusterIP": "10.96.0.9", "selector": ["app": "web"],
      "ports": [["port": 80, "nodePort": 30_080]],
    ],
    "status": [
      "conditions": [["type": "NodeLoadBalancer", "status": "True", "message": "Serves 80/TCP at 192.0.2.1"]]
    ],
  ]
  private var nodes: [Value] = [["metadata": ["name": "n1"]], ["metadata": ["name": "n2"]]]
  private var pods: [Value] = []

  private var found: [String] {
    UpgradeSurvey.findings(ofBalancers: [service], nodes: nodes, pods: pods).map { "\($0.status) \($0.reason ?? "")" }
  }

  @Test mutating func `restrictions that begin to hold are named`() {
    #expect(found == [])
    service["metadata"]["annotations"] = ["service.beta.kubernetes.io/load-balancer-source-ranges": "0.0.0.0/0"]
    #expect(found == [])
    service["metadata"]["annotations"] = ["service.beta.kubernetes.io/load-balancer-source-ranges": "192.0.2.0/24"]
    #expect(found == ["failure BalancerRefusesClients"])
    service["spec"]["loadBalancerSourceRanges"] = ["192.0.2.0/24"]
    #expect(found == ["warning NodePortRefusesClients"])
    service["metadata"]["annotations"] = ["networking.gke.io/load-balancer-type": "Internal"]
    #expect(found == ["failure BalancerGoesPending"])
    service["status"] = ["loadBalancer": ["ingress": [["ip": "203.0.113.1"]]]]
    #expect(found == [])
  }

  @Test mutating func `ports and nodes that a Service loses are named`() {
    let spec: Value = ["nodeName": "n2", "hostNetwork": true, "containers": [["ports": [["hostPort": 80]]]]]
    pods = [["metadata": ["namespace": "shop", "name": "agent"], "spec": spec]]
    #expect(found == ["failure BalancerYieldsPort"])
    pods[0]["metadata"]["labels"] = ["app": "web"]
    #expect(found == [])
    nodes[0]["metadata"]["labels"] = ["node.kubernetes.io/exclude-from-external-load-balancers": ""]
    #expect(found == ["warning BalancerLeavesNodes"])
    nodes[0]["metadata"]["labels"] = ["svccontroller.k3s.cattle.io/enablelb": "true"]
    #expect(found == ["failure BalancerLeavesNodes"])
  }
}
