import ClusterPlan
import Primitives
import Testing

/// The first machine calls its members m1, m2 and m3, which are also likely names of machines.
@Suite struct MemberNameTests {
  private static func list(_ members: [(name: String, host: String)], answeredBy id: UInt64) -> MemberList {
    let all = members.enumerated().map {
      MemberList.Member(id: UInt64($0 + 1), name: $1.name, peerURL: "https://\($1.host):2380", isLearner: false)
    }
    return MemberList(all, answeredBy: id)
  }

  @Test(arguments: ["m1", "m2", "m3"]) func aMachineJoinsUnderAnyOfTheseNames(name: String) {
    var cluster = ModelCluster()
    cluster.machines[1] = ModelCluster.Machine(name: name, address: "10.0.0.2")
    cluster.join(1, via: 0)
    for _ in 0..<20 { cluster.step(1) }
    cluster.start(1)
    cluster.supervise(1)
    #expect(cluster.store.members.map(\.name) == ["m1", name == "m1" ? "m1_2" : name], "\(cluster.trace)")
  }

  @Test func removingANodeNamedM1SparesTheFirstMachine() throws {
    let plan = StorePlan(MachineState(), founders: [])
    for asked: UInt64 in [1, 2] {
      let withWorker = Self.list([("m1", "10.0.0.1"), ("b", "10.0.0.2")], answeredBy: asked)
      #expect(try plan.member(ofMachine: "m1", addresses: ["10.0.0.3", "m1"], in: withWorker) == nil)
      let withMember = Self.list([("m1", "10.0.0.1"), ("b", "10.0.0.2"), ("m1_2", "10.0.0.3")], answeredBy: asked)
      for addresses in [["10.0.0.3"], nil] {
        #expect(try plan.member(ofMachine: "m1", addresses: addresses, in: withMember)?.id == 3)
      }
    }
  }

  @Test(
    arguments: [("m1", ["10.0.0.1"]), ("a", ["10.0.0.1"]), ("m1", nil), ("10.0.0.1", nil)] as [(String, [String]?)])
  func theFirstMachineIsFound(name: String, addresses: [String]?) throws {
    let list = Self.list([("m1", "10.0.0.1"), ("b", "10.0.0.2")], answeredBy: 2)
    let plan = StorePlan(MachineState(), founders: [])
    #expect(try plan.member(ofMachine: name, addresses: addresses, in: list)?.id == 1)
  }
}
