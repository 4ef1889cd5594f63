import Primitives

@testable import NodeNetwork

func testNode(_ number: Int, mode: PathOptions.Mode? = .auto) -> ClusterNode {
  var options = PathOptions()
  options.mode = mode ?? .auto
  return ClusterNode(
    name: "n\(number)", podCIDRs: [CIDR(IPAddress(v4Number: 0x0A00_0000 + UInt32(number) << 8), prefixLength: 24)],
    addresses: [IPAddress(v4Number: 0xC0A8_0001 + UInt32(number))], externalAddresses: [],
    options: mode == nil ? nil : options)
}

func testPeers(_ nodes: [ClusterNode], from own: ClusterNode) -> [Peer] {
  nodes.compactMap { Peer($0.podCIDRs[0], of: $0, from: own, linkMTU: 1_500) { .neighbour($0) } }
}

/// Two nodes that probe each other. An answer takes the transport that the answering node has chosen.
struct SimulatedNetwork {
  var carries: Set<PathReport.Transport> = [.routes, .vxlan]
  var mtu = 1_500
  /// In each direction.
  var lossPercent: UInt64 = 0
  var sides = [ProbeSchedule(), ProbeSchedule()]
  var answers: [[UInt64]] = [[], []]
  var random: RandomSource

  init(seed: UInt64 = 1, other: PathOptions.Mode? = .auto) {
    random = RandomSource(seed: seed)
    sides[0].setPeers(testPeers([testNode(1, mode: other)], from: testNode(0)), tunnelled: [])
    sides[1].setPeers(testPeers([testNode(0)], from: testNode(1, mode: other ?? .routes)), tunnelled: [])
  }

  var paths: [PathHealth] { sides.flatMap(\.paths.values) }

  mutating func run(_ ticks: Int) {
    for _ in 0..<ticks {
      for side in 0...1 {
        let probes = sides[side].tick(answers: answers[side], random: &random)
        let arrived = probes.filter { isAnswered($0, from: side) }
        answers[side] = arrived.map(\.token)
      }
    }
  }

  /// - Returns: the ticks that it took; nil after two minutes.
  mutating func run(until state: PathReport.State) -> Int? {
    (1...600).first { _ in
      run(1)
      return paths.allSatisfy { $0.state == state }
    }
  }

  private mutating func isAnswered(_ probe: ProbeSchedule.Probe, from side: Int) -> Bool {
    if random.below(100) < lossPercent || random.below(100) < lossPercent { return false }
    let works = carries.isSuperset(of: paths.map(\.transport))
    return switch probe.kind {
    case .pods: works
    case .size(let bytes): works && bytes + probe.peer.overhead(paths[side].transport) <= mtu
    case .direct: carries.contains(.routes)
    case .machine: true
    case .privateTunnel: carries.contains(.vxlan)
    }
  }
}
