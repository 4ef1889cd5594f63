import Primitives
import Testing

@testable import NodeNetwork

@Suite("Paths between nodes") struct PathTests {
  @Test("both ends find the transport and the MTU after any history", arguments: 1...20 as ClosedRange<UInt64>)
  func converges(seed: UInt64) {
    var network = SimulatedNetwork(seed: seed)
    network.lossPercent = 5
    let kinds: [Set<PathReport.Transport>] = [[.routes], [.vxlan], [.routes, .vxlan], []]
    for _ in 0..<8 {
      network.carries = kinds[Int(network.random.below(4))]
      network.run(Int(network.random.below(40)))
    }
    network.carries = kinds[Int(seed % 3)]
    network.mtu = [1_500, 1_400, 1_280][Int(network.random.below(3))]
    network.run(650)
    let isDirect = network.carries.contains(.routes)
    for path in network.paths {
      #expect(path.state == .up)
      #expect(path.transport == (isDirect ? .routes : .vxlan))
      #expect(path.mtu == network.mtu - (isDirect ? 0 : 50))
    }
  }

  @Test("ten minutes of 5% loss change nothing", arguments: 1...4 as ClosedRange<UInt64>)
  func loss(seed: UInt64) {
    var network = SimulatedNetwork(seed: seed)
    network.run(20)
    (network.lossPercent, network.sides[0].hasChanged) = (5, false)
    network.run(3_000)
    #expect(!network.sides[0].hasChanged)
  }

  @Test("a loss is found within two seconds, and a node that flaps comes back ever later")
  func flapping() {
    var network = SimulatedNetwork()
    for (calm, seconds) in [(20, 2), (20, 8), (20, 30), (20, 60), (20, 60), (1_500, 2)] {
      network.run(calm)
      network.carries = []
      #expect(network.run(until: .down) == 9)
      network.run(20)
      #expect(network.sides[0].unreachableNodes == ["n1"])
      #expect(network.paths[0].mtu == 1_500)
      network.carries = [.routes]
      #expect(network.run(until: .up).map { $0 / 5 } == seconds)
    }
  }

  @Test("guessed and replayed answers keep no node alive")
  func forgery() {
    var network = SimulatedNetwork()
    network.run(20)
    let heard = network.answers[0]
    network.carries = []
    for guess in 0..<UInt64(9) {
      network.answers[0] += heard + [guess]
      network.run(1)
    }
    #expect(network.paths[0].state == .down)
  }

  @Test("a new path that needs VXLAN is never called down")
  func firstContact() {
    var network = SimulatedNetwork()
    network.carries = [.vxlan]
    #expect(network.run(until: .down) == nil)
  }

  @Test("an earlier release gets routes, and its silence means nothing")
  func earlierRelease() {
    var network = SimulatedNetwork(other: nil)
    network.carries = [.vxlan]
    network.run(100)
    #expect(network.paths[0].transport == .routes)
    #expect(network.paths[0].state == .unknown)
  }

  @Test(
    "one node's flag fixes the transport, and the diagnosis names it", arguments: [PathOptions.Mode.routes, .vxlan])
  func fixed(mode: PathOptions.Mode) throws {
    var network = SimulatedNetwork(other: mode)
    network.carries = mode == .routes ? [.vxlan] : [.routes]
    network.run(50)
    #expect(network.paths.map(\.transport.rawValue) == [mode.rawValue, mode.rawValue])
    let problem = try #require(network.paths[0].report(vxlanPort: 8_472).problem)
    #expect(problem.message.contains(mode == .routes ? "n1 has --pod-network routes" : "allow UDP port 8472"))
  }

  @Test("with 5,000 nodes a tick's probes are bounded, and a loss is found within 12 seconds")
  func largeCluster() {
    var (schedule, random) = (ProbeSchedule(), RandomSource(seed: 1))
    schedule.setPeers(testPeers((1...5_000).map { testNode($0) }, from: testNode(0)), tunnelled: [])
    var answers: [UInt64] = []
    func run(_ ticks: Int, isAlive: (String) -> Bool) -> Int? {
      (0..<ticks).map { _ in
        let probes = schedule.tick(answers: answers, random: &random)
        answers = probes.filter { isAlive($0.peer.node) }.map(\.token)
        return probes.count
      }.max()
    }
    #expect(run(50) { _ in true } == 100)
    _ = run(60) { $0 != "n4999" }
    #expect(schedule.unreachableNodes == ["n4999"])
    #expect(run(30) { _ in false } ?? 0 <= 420)
  }

  @Test("if asked, VXLAN goes to the external address, except between neighbours and behind one NAT")
  func externalAddress() {
    var (own, other) = (testNode(0), testNode(1))
    other.externalAddresses = [IPAddress(v4Number: 0xC633_6401)]
    func target(_ hop: (IPAddress) -> Peer.Hop?) -> String? {
      Peer(other.podCIDRs[0], of: other, from: own, linkMTU: 1_500, external: .asked, hop: hop)?.address.description
    }
    #expect(target { .router($0, link: 2) } == "198.51.100.1")
    #expect(target { .neighbour($0) } == "192.168.0.2")
    own.externalAddresses = other.externalAddresses
    #expect(target { .router($0, link: 2) } == "192.168.0.2")
  }
}
