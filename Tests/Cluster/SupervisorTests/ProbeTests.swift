import ClusterPlan
import Glibc
import NodeNetwork
import Primitives
import Testing

@testable import Supervisor

@Suite struct ProbeTests {
  /// A listener on the loopback that accepts nothing by itself.
  private func listener() throws -> (handle: Int32, port: Int) {
    let handle = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0)
    var (address, size) = (sockaddr_in(), socklen_t(MemoryLayout<sockaddr_in>.size))
    (address.sin_family, address.sin_addr.s_addr) = (sa_family_t(AF_INET), INADDR_LOOPBACK.bigEndian)
    let results = withUnsafeMutableBytes(of: &address) { bytes in
      let place = bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self)
      return [bind(handle, place, size), listen(handle, 8), getsockname(handle, place, &size)]
    }
    try #require(results == [0, 0, 0])
    return (handle, Int(address.sin_port.bigEndian))
  }

  private func contact(_ port: Int, _ depth: Probe.Depth, within timeout: Duration = .seconds(10)) -> Contact {
    Probe.run([Probe(host: "127.0.0.1", port: port, until: depth)], within: timeout)[0].contact
  }

  @Test func aProgramThatHangsOffersItsPortButAcceptsNothing() throws {
    let (handle, port) = try listener()
    defer { close(handle) }
    #expect(contact(port, .offered) == .answered)
    #expect(contact(port, .accepted, within: .milliseconds(200)) == .silent)
    shutdown(handle, Int32(SHUT_RDWR))
    #expect(contact(port, .offered) == .refused && contact(port, .accepted) == .refused)
  }

  @Test func everyFirewallGetsARuleForVRRPBeforeItIsReloaded() throws {
    let address = try #require(IPAddress("192.0.2.200"))
    for firewall in [MachineFirewall.ufw, .firewalld, .iptables(program: "iptables"), .nftables(chain: "inet f i")] {
      let commands = firewall.commands(opening: [.tcp(6_443)], andVRRPFor: address)
      #expect(commands[0].contains(firewall == .ufw ? VirtualIPPlan.group(of: address) : "112"))
      #expect(Array(commands.dropFirst()) == firewall.commands(opening: [.tcp(6_443)], andVRRPFor: nil))
    }
  }
}
