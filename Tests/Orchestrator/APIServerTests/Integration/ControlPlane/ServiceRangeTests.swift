import KubeAPI
import KubeClient
import Primitives
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("The ranges of Services", .timeLimit(.minutes(2)), .needs("curl"))
struct ServiceRangeTests {
  private func service(_ name: Value, _ spec: Value) -> Value {
    var service: Value = ["metadata": ["name": name], "spec": spec]
    service["spec"]["ports"] = [["port": 80]]
    return service
  }

  @Test func `a closed ServiceCIDR gives no addresses, and the server's own range then comes last`() throws {
    let allocation: ServiceAllocation = ServiceAllocation(ranges: [try #require(CIDR("10.0.0.0/24"))], ports: 1...2)
    func pools(_ blocks: Value...) -> [String] { allocation.pools(with: blocks).map(\.description) }
    let own: Value = ["spec": ["cidrs": ["10.0.0.0/24"]]]
    let more: Value = ["spec": ["cidrs": ["10.1.0.0/24"]]]
    var (deleted, unready): (Value, Value) = (own, more)
    deleted["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    unready["status"]["conditions"] = [["type": "Ready", "status": "False"]]
    #expect(pools(more, own) == ["10.0.0.0/24", "10.1.0.0/24"])
    #expect(pools(unready, own) == ["10.0.0.0/24"])
    #expect(pools(deleted, more) == ["10.1.0.0/24", "10.0.0.0/24"])
    #expect(pools(deleted, more, own) == ["10.0.0.0/24", "10.1.0.0/24"])
  }

  @Test func `a Service gets a reserved node port only by asking for it`() throws {
    let allocation = ServiceAllocation(
      ranges: [try #require(CIDR("10.0.0.0/24"))], ports: 32_378...32_380, reservedPorts: [32_379, 32_380])
    var random = RandomSource(seed: 1)
    func port(wish: Value = .null, taken: Set<String> = []) throws(StatusError) -> Value {
      var made = service("web", ["type": "NodePort"])
      made["spec"]["ports"] = [["port": 80, "nodePort": wish]]
      _ = try allocation.assign(&made, from: .null, taken: taken, random: &random)
      return made["spec"]["ports"][0]["nodePort"]
    }
    for _ in 0..<20 { #expect(try port() == 32_378) }
    let full = #expect(throws: StatusError.self) { try port(taken: [ServiceAllocation.portPrefix + "32378"]) }
    #expect(full?.message.contains("range is full") == true)
    #expect(try port(wish: 32_379) == 32_379)
  }

  @Test func `a deleted ServiceCIDR stays while a Service uses it`() async throws {
    let cluster: HollowCluster = try await HollowCluster(nodes: 1)
    var failure: (any Error)?
    do { try await deleteRange(cluster.client()) } catch { failure = error }
    await cluster.stop()
    if let failure { throw failure }
  }

  private func deleteRange(_ client: APIClient) async throws {
    func range() async throws -> AnyObjectView { AnyObjectView(try await client.get(.serviceCIDRs, name: "more")) }
    try await client.create(.serviceCIDRs, ["metadata": ["name": "more"], "spec": ["cidrs": ["203.0.113.0/24"]]])
    try await client.create(.services, namespace: "default", service("a", ["clusterIP": "203.0.113.7"]))
    try await waitFor("the finalizer") { try await !range().finalizers.isEmpty }
    try await client.delete(.serviceCIDRs, name: "more")
    try await waitFor("the condition") { try await range().condition("Ready")?["reason"] == "Terminating" }
    let error: StatusError? = await #expect(throws: StatusError.self) {
      try await client.create(.services, namespace: "default", service("b", ["clusterIP": "203.0.113.8"]))
    }
    #expect(error?.code == 422)
    let change: StatusError? = await #expect(throws: StatusError.self) {
      try await client.patch(.serviceCIDRs, name: "more", .merge, ["spec": ["cidrs": ["198.51.100.0/24"]]])
    }
    #expect(change?.message.contains("spec.cidrs[0]") == true)
  }

  @Test func `addresses and ports that are out of range or shared are faults`() throws {
    let own: [CIDR] = [try #require(CIDR("10.0.0.0/24"))]
    func holder(_ name: Value, _ address: Value, _ port: Value) -> Value {
      var object: Value = service(name, ["type": "NodePort", "clusterIP": address, "clusterIPs": [address]])
      object["spec"]["ports"] = [["nodePort": port], ["nodePort": port, "protocol": "UDP"]]
      return object
    }
    let faults: [ServiceRangeFault] = ServiceRangeFault.all(
      in: [holder("a", "10.1.0.7", 1), holder("b", "10.1.0.7", 1), holder("c", "10.2.0.7", 3)],
      blocks: [["metadata": ["name": "kubernetes"], "spec": ["cidrs": ["10.1.0.0/24"]]]], ranges: own, ports: 1...2)
    let expected: [String] = [
      "kubernetes KubernetesDefaultServiceCIDRInconsistent", "b ClusterIPAlreadyAllocated", "b PortAlreadyAllocated",
      "c ClusterIPOutOfRange", "c PortOutOfRange",
    ]
    #expect(faults.map { "\($0.subject.name) \($0.reason)" } == expected)
  }

  @Test func `a start frees leaked addresses, keeps reserved and young ones, and reports faults`() async throws {
    let store: MemoryStore = MemoryStore()
    let old: Value = "2020-01-01T00:00:00Z"
    let cases: [(address: String, manager: Value, created: Value)] = [
      ("10.96.0.7", "ipallocator.k8s.io", old), ("10.96.0.8", "example.com", old),
      ("10.96.0.9", "ipallocator.k8s.io", Value(Timestamp.now.adding(.seconds(600)))),
    ]
    for (address, manager, created) in cases {
      var object: Value = ServiceAllocation.claim(
        ServiceAllocation.addressPrefix + address, of: ServiceView(["metadata": ["name": "gone", "namespace": "a"]]))
      object["metadata"]["creationTimestamp"] = created
      object["metadata"]["labels"]["ipaddress.kubernetes.io/managed-by"] = manager
      try await store.set(ServiceAllocation.addressPrefix + address, object.jsonString)
    }
    var far: Value = service("far", ["type": "ClusterIP", "clusterIP": "192.0.2.7", "clusterIPs": ["192.0.2.7"]])
    (far["kind"], far["apiVersion"]) = ("Service", "v1")
    (far["metadata"]["namespace"], far["metadata"]["uid"]) = ("default", "00000000-0000-4000-8000-000000000007")
    try await store.set("/registry/services/specs/default/far", far.jsonString)
    try await ServerFixture.with(store) { server, _ in
      try await waitFor("the event") {
        try await server.ask("/api/v1/namespaces/default/events/far.clusteripoutofrange").status == 200
      }
      var statuses: [Int] = []
      for (address, _, _) in cases {
        statuses.append(try await server.ask("/apis/networking.k8s.io/v1/ipaddresses/\(address)").status)
      }
      #expect(statuses == [404, 200, 200])
    }
  }

  @Test func `a Service keeps externalName in an update, and takes its Endpoints along`() async throws {
    try await ServerFixture.with { _, admin in
      try await admin.create(.services, namespace: "default", service("a", ["externalName": "example.com"]))
      let patched: Value = try await admin.patch(
        .services, namespace: "default", name: "a", .merge, ["metadata": ["labels": ["a": "b"]]])
      #expect(patched["spec"]["externalName"] == "example.com")
      try await admin.create(.endpoints, namespace: "default", ["metadata": ["name": "a"]])
      try await admin.delete(.services, namespace: "default", name: "a")
      #expect(try await admin.find(.endpoints, namespace: "default", name: "a") == nil)
    }
  }
}
