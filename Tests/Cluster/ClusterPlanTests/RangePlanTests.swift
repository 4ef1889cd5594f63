import ClusterPlan
import Primitives
import Testing

@Suite struct RangePlanTests {
  func used(_ kind: UsedNetwork.Kind, _ blocks: String..., on link: String = "eth0") -> [UsedNetwork] {
    blocks.compactMap { CIDR($0) }.map { UsedNetwork(kind, $0, on: link) }
  }

  /// The ranges, or the error.
  func outcome(_ decide: () throws -> ClusterNetwork) -> String {
    do { return try decide().ranges.flagValue } catch { return "\(error)" }
  }

  func found(_ used: [UsedNetwork], pods: String? = nil, services: String? = nil, isV6: Bool = false) -> String {
    outcome { try RangePlan(pods: pods, services: services).found(families: [isV6], among: used, random: 7) }
  }

  @Test func aNewClusterTakesTheFirstFreeRanges() {
    #expect(found(used(.route, "0.0.0.0/0", "0.0.0.0/1", "128.0.0.0/1")) == "10.244.0.0/16,10.96.0.0/12")
    #expect(found(used(.subnet, "10.100.0.5/24")) == "10.244.0.0/16,10.245.0.0/16")
    #expect(found(used(.nameServer, "10.96.0.10/32", "10.244.9.9/32")) == "10.245.0.0/16,10.246.0.0/16")
    #expect(found(used(.route, "10.0.0.0/8")) == "172.29.0.0/16,172.28.0.0/16")
    #expect(found(used(.route, "10.0.0.0/8", "172.16.0.0/12", "198.18.0.0/16")).hasSuffix("with --service-cidr"))
    #expect(found(used(.subnet, "fd00:0:7::1/64"), isV6: true) == "fd00:0:7:100::/56,fd00:0:8::/112")
  }

  @Test func givenRangesAreCheckedAndCompleted() {
    #expect(found([], pods: "fd01::/56,10.96.0.0/16") == "fd01::/56,10.96.0.0/16,fd00:0:7::/112,10.245.0.0/16")
    #expect(found(used(.route, "10.0.0.0/8"), pods: "10.7.0.0/16") == "10.7.0.0/16,172.29.0.0/16")
    #expect(found(used(.route, "10.7.1.0/24"), pods: "10.7.0.0/16").contains("overlaps the route to 10.7.1.0/24"))
    #expect(found([], pods: "10.7.0.0/16", services: "10.7.1.0/24").contains("overlaps --service-cidr"))
    #expect(found([], pods: "10.7.0.0/16", services: "fd01::/112").contains("same IP families"))
  }

  @Test func aJoinThatCollidesIsRefused() throws {
    let confirmed = try RangePlan(pods: "10.244.0.0/16", services: "10.96.0.0/12")
    let (lan, vpn) = (used(.subnet, "10.100.0.0/24"), used(.route, "10.0.0.0/8"))
    #expect(outcome { try confirmed.join(.standard) { _ in vpn + lan } }.contains("overlaps the subnet 10.100.0.0/24"))
    #expect(outcome { try RangePlan().join(.standard) { _ in vpn } }.contains("confirm it"))
    #expect(try confirmed.join(.standard) { _ in vpn } == .standard)
    #expect(try RangePlan().join(nil) { _ in [] } == .standard)
  }

  @Test func aNodesLeftoversAreNoCollision() {
    let route = used(.route, "10.244.1.0/24")
    let own = used(.subnet, "10.244.0.1/24", on: "pods") + used(.route, "10.96.0.0/12", on: "pods")
    #expect((own + route).foreign(to: .standard) { $0 == "pods" } == [])
    #expect(route.foreign(to: .standard) { $0 == "pods" } == route)
  }

  @Test func onlyAnOverrideChangesARange() throws {
    var plan = try RangePlan(pods: "10.7.0.0/16", services: nil)
    #expect(outcome { try plan.resume(.standard) }.contains("differs from the cluster's 10.244.0.0/16"))
    plan.podOverride = CIDR("10.7.0.0/16")
    #expect(outcome { try plan.resume(.standard) } == "10.7.0.0/16,10.96.0.0/12")
  }

  @Test func theBridgeKeepsItsSubnetWhileItIsFree() throws {
    func bridge(last: String, _ used: [UsedNetwork]) throws -> String {
      try RangePlan.bridge(for: .standard, last: CIDR.networks(last) ?? [], among: used).flagValue
    }
    #expect(try bridge(last: "172.30.4.0/24", used(.route, "172.16.0.0/12")) == "172.30.4.0/24")
    #expect(try bridge(last: "172.30.4.0/24", used(.subnet, "172.30.99.1/16")) == "10.255.0.0/24")
    #expect(try bridge(last: "", used(.route, "172.30.0.0/23")) == "172.30.2.0/24")
  }

  @Test func aJoiningMachinesDomainMustMatchOnlyAPublishedOne() throws {
    var (plan, cluster) = (RangePlan(), ClusterNetwork.standard)
    plan.agent["cluster-domain"] = "own.example"
    #expect(try plan.join(cluster) { _ in [] }.domain == "own.example")
    cluster.agent["cluster-domain"] = "corp.example"
    #expect(throws: StartFailure.self) { try plan.join(cluster) { _ in [] } }
    #expect(try RangePlan().join(cluster) { _ in [] }.domain == "corp.example")
  }
}
