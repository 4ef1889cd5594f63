import Primitives
import Testing

@testable import NodeNetwork

@Suite("Pods' traffic and external addresses") struct ExternalPathTests {
  /// A node with an external address; `use` is nil for one of an earlier release.
  private func node(_ number: Int, _ use: PathOptions.ExternalUse?) -> ClusterNode {
    var node: ClusterNode = testNode(number, mode: .vxlan)
    node.externalAddresses = [IPAddress(v4Number: 0xC633_6400 + UInt32(number))]
    node.options?.external = use
    return node
  }

  /// Runs n0 for two seconds.
  ///
  /// - Returns: what it publishes, and where it sends the packets for n1.
  private func outcome(_ nodes: [ClusterNode], flag: PathOptions.ExternalUse? = nil, hasPrivateNetwork: Bool = false)
    -> String
  {
    var paths = ExternalPaths(flag)
    var schedule = ProbeSchedule()
    var random = RandomSource(seed: 1)
    var answers: [UInt64] = []
    for _ in 0..<10 {
      paths.follow(nodes, own: "n0")
      paths.learn(from: schedule.paths.values)
      let use: PathOptions.ExternalUse = paths.use(towards: nodes[1])
      let peer = Peer(nodes[1].podCIDRs[0], of: nodes[1], from: node(0, nil), linkMTU: 1_500, external: use) { _ in nil
      }
      schedule.setPeers([peer].compactMap(\.self), tunnelled: [])
      paths.settle(with: schedule.paths.values)
      answers = schedule.tick(answers: answers, random: &random)
        .filter { $0.kind != .privateTunnel || hasPrivateNetwork }.map(\.token)
    }
    return "\(paths.use?.rawValue ?? "") \(schedule.paths.values.map(\.peer.address))"
  }

  @Test func `a new cluster stays private, even while its private network is down`() {
    let unpublished: ClusterNode = testNode(0, mode: nil)
    #expect(outcome([unpublished, node(1, .never)]) == "never [192.168.0.2]")
    #expect(outcome([node(0, .never), node(1, .kept)]) == "never [192.168.0.2]")
  }

  @Test func `either node asks for its own paths, and a control-plane node for all`() {
    #expect(outcome([node(0, .never), node(1, .never)], flag: .asked) == "asked [198.51.100.1]")
    #expect(outcome([node(0, .asked), node(1, .never)]) == "never [192.168.0.2]")
    var nodes: [ClusterNode] = [node(0, .never), node(1, .never), node(2, .asked)]
    #expect(outcome([nodes[0], nodes[2]]) == "never [198.51.100.2]")
    #expect(outcome(nodes) == "never [192.168.0.2]")
    nodes[2].isControlPlane = true
    #expect(outcome(nodes) == "never [198.51.100.1]")
  }

  @Test func `an upgraded cluster keeps the external path only while it needs it`() {
    for own in [node(0, nil), node(0, .kept), testNode(0, mode: nil)] {
      #expect(outcome([own, node(1, nil)]) == "kept [198.51.100.1]")
      #expect(outcome([own, node(1, .kept)], hasPrivateNetwork: true) == "never [192.168.0.2]")
      #expect(outcome([own, node(1, nil)], flag: .never) == "never [192.168.0.2]")
    }
  }

  @Test func `the annotation tells an earlier release from this one`() {
    #expect(PathOptions(annotation: #"{"mode":"auto","vxlanPort":8472,"probes":true}"#) == PathOptions())
    let options: PathOptions? = node(0, .kept).options
    #expect(PathOptions(annotation: options?.text ?? "") == options)
  }

  @Test(arguments: ["10.0.0.1", "fd00::1"])
  func `a probe's inner packet has a valid checksum`(address: String) throws {
    let source: IPAddress = try #require(IPAddress(address))
    let bytes: [UInt8] = TunnelProbe(
      source: source, target: source, sourceHardwareAddress: [2, 0, 0, 0, 0, 1],
      targetHardwareAddress: [2, 0, 0, 0, 0, 2], request: Array(1...20)
    ).bytes
    #expect(bytes.starts(with: [8, 0, 0, 0, 0, 0x4D, 0x54, 0, 2, 0, 0, 0, 0, 2, 2, 0, 0, 0, 0, 1]))
    #expect(bytes.count == (source.isV6 ? 82 : 62))
    // IPv4 sums its header. ICMPv6 sums the addresses, the message, its length and its protocol.
    let summed: [UInt8] = source.isV6 ? Array(bytes[30...]) + [0, 20, 0, 58] : Array(bytes[22..<42])
    let sum: Int = stride(from: 0, to: summed.count, by: 2).reduce(0) {
      $0 + Int(summed[$1]) * 256 + Int(summed[$1 + 1])
    }
    #expect(sum.isMultiple(of: 0xFFFF))
  }
}
