import Primitives
import Testing

@testable import StoreMember
@testable import TransportSecurity

@Suite struct StoreUpgradeCheckTests {
  private func hosts(_ list: String) -> CertificateHosts {
    let words = list.split(separator: " ").map(String.init)
    return CertificateHosts(names: words.filter { IPAddress($0) == nil }, addresses: words.compactMap { IPAddress($0) })
  }

  @Test(arguments: [
    ("", true), ("10.0.0.9 10.0.0.1", true), ("10.0.0.9", false), ("10.0.0.9 forward.test", true),
    ("other.test", false), ("M1.peers.test", true), ("*.peers.test", true), ("*.ers.test", false),
  ])
  func aCertificateMustFitItsCaller(list: String, isAdmitted: Bool) throws {
    let caller = try #require(IPAddress("10.0.0.1"))
    let resolver = CertificateHosts.Resolver(
      addresses: { $0 == "forward.test" ? [caller] : [.loopback] }, name: { $0 == caller ? "m1.peers.test." : nil })
    #expect(hosts(list).admits(caller, asking: resolver) == isAdmitted)
    #expect(hosts(list).admits(try #require(IPAddress("::ffff:10.0.0.1")), asking: resolver) == isAdmitted)
  }

  /// The findings on member 10.0.0.1, which has the peers 10.0.0.2 and 10.0.0.3.
  private func problems(source: String, callers: String) throws -> [String] {
    let source = try #require(IPAddress(source))
    let peers = [2, 3].map { StoreUpgradeCheck.Peer(label: "m\($0)", source: source, hosts: hosts("10.0.0.\($0)")) }
    return StoreUpgradeCheck.refusedCertificates(
      own: hosts("10.0.0.1"), file: "m1.crt", peers: peers,
      callers: callers.split(separator: " ").compactMap { IPAddress($0) }
    ).map(\.problem)
  }

  @Test func theCertificatesThatWillBeRefusedAreNamed() throws {
    #expect(try problems(source: "10.0.0.1", callers: "10.0.0.2 10.0.0.3") == [])
    #expect(try problems(source: "10.0.0.1", callers: "10.0.0.2") == [], "m3 has yet to call")
    #expect(
      try problems(source: "10.9.0.1", callers: "10.0.0.2 10.9.0.3") == [
        "the peer certificate m1.crt will be refused by m2 and m3: it is for 10.0.0.1, but this member calls from 10.9.0.1",
        "the peer certificate of m3 will be refused: it is for 10.0.0.3, but that member calls from 10.0.0.2 or 10.9.0.3",
      ])
  }
}
