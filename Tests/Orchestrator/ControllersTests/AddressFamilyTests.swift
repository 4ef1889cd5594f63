import KubeAPI
import Testing

@testable import Controllers

@Suite struct AddressFamilyTests {
  private func service(_ families: Value) -> Value {
    let spec: Value = [
      "type": "LoadBalancer", "ipFamilies": families, "selector": ["app": "web"], "ports": [["port": 80]],
    ]
    return ["metadata": ["name": "web", "namespace": "shop"], "spec": spec]
  }

  @Test func `each family has its slice, and Endpoints have the first`() {
    let dual = ServiceView(service(["IPv6", "IPv4"]))
    let status: Value = ["podIPs": [["ip": "10.244.0.2"], ["ip": "fd00::2"]]]
    let pods = [PodView(["metadata": ["name": "p", "uid": "1", "labels": ["app": "web"]], "status": status])]
    var slices = EndpointSliceController.decide(dual, pods: [], slices: []) { _ in nil }.create
    #expect(slices.map { $0["addressType"].string } == ["IPv6", "IPv4"])
    for index in slices.indices { slices[index]["metadata"]["name"] = slices[index]["addressType"] }
    slices = EndpointSliceController.decide(dual, pods: pods, slices: slices) { _ in nil }.update
    #expect(slices.map { $0["endpoints"][0]["addresses"].strings } == [["fd00::2"], ["10.244.0.2"]])
    let single = EndpointSliceController.decide(ServiceView(service(["IPv6"])), pods: pods, slices: slices) { _ in nil }
    #expect(single == EndpointSlices(delete: ["IPv4"]))
    let endpoints = EndpointsController.decide(dual, pods: pods, current: nil) ?? .null
    #expect(endpoints["subsets"][0]["notReadyAddresses"].elements.map { $0["ip"].string } == ["fd00::2"])
  }

  @Test(
    arguments: [
      (["IPv4"], ["198.51.100.1"]), (["IPv6"], ["2001:db8::1"]), (["IPv6", "IPv4"], ["198.51.100.1", "2001:db8::1"]),
    ] as [(Value, [String])])
  func `a load balancer has the external addresses of its families`(families: Value, expected: [String]) throws {
    var node: Value = ["metadata": ["name": "n"], "status": ["conditions": [["type": "Ready", "status": "True"]]]]
    for (type, address) in [("InternalIP", "10.0.0.1"), ("InternalIP", "2001:db8::1"), ("ExternalIP", "198.51.100.1")] {
      node["status"]["addresses"].append(["type": Value(type), "address": Value(address)])
    }
    func changed(_ service: Value) -> Value? {
      LoadBalancerPlan(
        services: [service], nodes: [node], slices: { _ in [] }, pods: { _ in [] }, settings: .init(), now: .distantPast
      ).changes.first?.service
    }
    let served = try #require(changed(service(families)))
    #expect(served["status"]["loadBalancer"]["ingress"].elements.map { $0["ip"].string } == expected)
    #expect(changed(served) == nil)
  }
}
