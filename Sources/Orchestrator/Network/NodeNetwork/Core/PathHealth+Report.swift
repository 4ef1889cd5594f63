import Primitives

extension PathHealth {
  func report(vxlanPort: UInt16) -> PathReport.Path {
    PathReport.Path(
      node: peer.node, address: "\(peer.address)", podCIDR: "\(peer.podCIDR)", transport: transport, state: state,
      mtu: min(mtu ?? .max, expectedMTU), expectedMTU: expectedMTU,
      problem: state == .down ? diagnosis(vxlanPort: vxlanPort) : nil)
  }

  private func diagnosis(vxlanPort: UInt16) -> PathReport.Problem {
    let machine = "\(peer.node) (\(peer.address))"
    let opening = "allow UDP port \(vxlanPort) between the machines, in their firewalls and security groups"
    var remedy =
      transport == .vxlan ? opening : "route \(peer.podCIDR) between the machines, or use VXLAN on both nodes"
    if transport == .vxlan, peer.hasUnusedAddress {
      remedy += ". If the machines share no private network, --flannel-external-ip=true uses the external addresses"
    }
    func problem(_ cause: String, _ remedy: String) -> PathReport.Problem {
      PathReport.Problem(reason: "PathDown", cause: cause, remedy: remedy)
    }
    if misses < Limits.misses {
      return problem("\(machine) answers again after an outage", "wait: the path is used again once it is stable")
    }
    guard machineAnswers else {
      return problem(
        "\(machine) doesn't answer: it is off, disconnected, or behind a firewall", "if it is running, \(remedy)")
    }
    let way =
      peer.tunnelObstacle.map { "by routes, and \($0)" } ?? (peer.hop == nil ? "by VXLAN" : "by routes or by VXLAN")
    return problem(
      "\(machine) answers, but its pods (\(peer.podCIDR)) can't be reached \(way)",
      "check that Martlet runs there, and \(remedy)")
  }
}
