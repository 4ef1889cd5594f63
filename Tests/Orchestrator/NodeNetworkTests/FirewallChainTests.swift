import Testing

@testable import NodeNetwork

@Suite("Where the pods' rule stands in a firewall") struct FirewallChainTests {
  let own = "-m mark --mark 0x20000/0x20000 -m comment --comment martlet-pods -j ACCEPT"

  func chain(_ lines: String..., isInput: Bool = false, drops: Bool = true) -> FirewallChain {
    let rules = lines.map { FirewallChain.Rule(iptables: $0.split(separator: " ").map(String.init)) }
    return FirewallChain(isInput: isInput, dropsByDefault: drops, rules: rules)
  }

  @Test("behind the operator's rules, before the catch-all")
  func place() {
    #expect(chain("-j DOCKER-USER", "-d 10.0.0.0/8 -j DROP").edits(opening: true) == [.insert(.pods, at: 2)])
    #expect(chain("-j ufw-before-forward", "-j ufw-after-forward").edits(opening: true) == [.insert(.pods, at: 1)])
    let cloud = chain("-p icmp -j DROP", "-j REJECT --reject-with icmp-host-prohibited", isInput: true, drops: false)
    #expect(cloud.edits(opening: true) == [.insert(.pods, at: 1), .insert(.probes, at: 0)])
  }

  @Test("an open chain and a finished one are left alone")
  func unchanged() {
    #expect(chain(isInput: true, drops: false).edits(opening: true) == [])
    #expect(chain("-j DOCKER-USER", own, "-j DROP").edits(opening: true) == [])
  }

  @Test("it moves behind a rule that was appended later")
  func moves() {
    #expect(chain(own, "-d 10.0.0.0/8 -j DROP").edits(opening: true) == [.insert(.pods, at: 2), .delete(at: 0)])
  }

  @Test("closing removes only Martlet's rules")
  func closes() { #expect(chain(own, "-j DOCKER", own).edits(opening: false) == [.delete(at: 2), .delete(at: 0)]) }
}
