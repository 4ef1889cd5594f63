import Logging
import Netfilter
import Primitives
import Testing

@testable import ServiceProxy

/// Which UDP flows a change leaves behind.
@Suite("Stale flows")
struct StaleFlowTests {
  private func port(
    _ targets: [String], transport: ServicePort.Transport = .udp, nodePort: Int? = nil
  ) -> ServicePort {
    let targets = targets.map { ServicePort.Target(address: $0, port: 5_353) }
    return ServicePort(
      name: "default/dns", transport: transport, port: 53, clusterAddresses: ["10.96.0.10"],
      externalAddresses: [], nodePort: nodePort, targets: targets, externalTargets: targets,
      keepsSource: false, affinitySeconds: nil)
  }

  /// The changes of a node at 172.30.0.11.
  private func stale(from old: RuleSet?, to new: RuleSet) -> StaleFlows {
    StaleFlows(from: old, to: new, machine: [address("127.0.0.1"), address("172.30.0.11")])
  }

  private func address(_ text: String) -> IPAddress { IPAddress(text)! }

  private func flow(to destination: String, _ port: UInt16, answeredBy answer: String, _ from: UInt16 = 5_353)
    -> ConntrackTable.Flow
  {
    ConntrackTable.Flow(
      source: address("10.244.0.9"), sourcePort: 4_000, destination: address(destination),
      destinationPort: port, replySource: address(answer), replySourcePort: from)
  }

  @Test("flows to a target that went are stale, those to the others are not")
  func removed() {
    let left = stale(
      from: RuleSet([port(["10.244.0.2", "10.244.0.3"])]), to: RuleSet([port(["10.244.0.3"])]))
    #expect(left.contains(flow(to: "10.96.0.10", 53, answeredBy: "10.244.0.2")))
    #expect(!left.contains(flow(to: "10.96.0.10", 53, answeredBy: "10.244.0.3")))
    #expect(!left.contains(flow(to: "10.96.0.11", 53, answeredBy: "10.244.0.2")))
  }

  @Test("a flow that went nowhere is stale once there is a target")
  func first() {
    let left = stale(from: RuleSet([port([])]), to: RuleSet([port(["10.244.0.2"])]))
    #expect(left.contains(flow(to: "10.96.0.10", 53, answeredBy: "10.96.0.10", 53)))
  }

  @Test("flows to a target that gets no new ones, but still serves, go on")
  func serving() {
    var after = port(["10.244.0.3"])
    after.others = [.init(address: "10.244.0.2", port: 5_353)]
    let left = stale(from: RuleSet([port(["10.244.0.2", "10.244.0.3"])]), to: RuleSet([after]))
    #expect(!left.contains(flow(to: "10.96.0.10", 53, answeredBy: "10.244.0.2")))
  }

  @Test("flows that are older than their service begin anew, by a node's port too")
  func older() {
    let left = stale(from: RuleSet(), to: RuleSet([port(["10.244.0.2"], nodePort: 30_053)]))
    #expect(left.contains(flow(to: "172.30.0.11", 30_053, answeredBy: "172.30.0.11", 30_053)))
    #expect(left.contains(flow(to: "10.96.0.10", 53, answeredBy: "10.96.0.10", 53)))
  }

  @Test func `flows that are older than their node port start again`() {
    let left = stale(from: RuleSet([port(["10.244.0.2"])]), to: RuleSet([port(["10.244.0.2"], nodePort: 30_053)]))
    #expect(left.contains(flow(to: "172.30.0.11", 30_053, answeredBy: "172.30.0.11", 30_053)))
    #expect(!left.contains(flow(to: "10.96.0.10", 53, answeredBy: "10.244.0.2")))
  }

  @Test func `the table of connections only grows, and an administrator's timeout stays`() {
    let current: [String: Int] = [
      "max": 65_536, "buckets": 65_536, "tcp_timeout_close_wait": 60, "tcp_timeout_established": 600,
    ]
    let changes: [String: Int] = ConntrackSettings.changes(processors: 2) { current[$0] }
    #expect(changes == ["max": 131_072, "tcp_timeout_close_wait": 3_600])
  }

  @Test("flows by a node's port count, of whatever address")
  func nodePort() {
    let left = stale(
      from: RuleSet([port(["10.244.0.2"], nodePort: 30_053)]), to: RuleSet([port([], nodePort: 30_053)]))
    #expect(left.contains(flow(to: "172.30.0.11", 30_053, answeredBy: "10.244.0.2")))
    // Another machine's port.
    #expect(!left.contains(flow(to: "198.51.100.7", 30_053, answeredBy: "10.244.0.2")))
  }

  @Test("TCP connections are stale once, and only those through the service to a lost endpoint")
  func lost() {
    var after = port(["10.244.0.3"], transport: .tcp, nodePort: 30_053)
    after.lost = [.init(address: "10.244.2.2", port: 5_353)]
    let left = stale(from: RuleSet([port(["10.244.2.2", "10.244.0.4"], transport: .tcp)]), to: RuleSet([after]))
    func isStale(_ asked: String, _ port: UInt16, _ answering: String) -> Bool {
      var connection = flow(to: asked, port, answeredBy: answering)
      connection.transport = .tcp
      return left.contains(connection)
    }
    #expect(isStale("10.96.0.10", 53, "10.244.2.2") && isStale("172.30.0.11", 30_053, "10.244.2.2"))
    #expect(!isStale("10.96.0.10", 53, "10.244.0.3") && !isStale("10.96.0.10", 53, "10.244.0.4"))
    #expect(!isStale("10.244.2.2", 5_353, "10.244.2.2") && !isStale("10.96.0.11", 53, "10.244.2.2"))
    #expect(!left.contains(flow(to: "10.96.0.10", 53, answeredBy: "10.244.2.2")))
    #expect(stale(from: RuleSet([after]), to: RuleSet([after])).isEmpty)
  }

  @Test("an IPv4 cluster works on a kernel that refuses IPv6 tables")
  func withoutV6() async throws {
    let keeper = NftablesRules(.init(), log: Logger(label: "test")) { script in
      if script.contains("ip6") { throw Complaint(description: "not supported") }
    }
    let rules = RuleSet([port(["10.244.0.3"], transport: .tcp)])
    try await keeper.apply(rules, after: nil)
    #expect(await keeper.isIntact(rules))
  }

  private struct Complaint: Error, CustomStringConvertible {
    var description: String
  }

  @Test("rules that others have cleared are missed, and nothing else is taken for that")
  func cleared() async {
    for (failing, isIntact) in [("nothing", true), ("list chain", false), ("list", true)] {
      let keeper = NftablesRules(.init(), log: Logger(label: "test")) { script in
        if script.hasPrefix(failing) { throw Complaint(description: "failed") }
      }
      #expect(await keeper.isIntact(RuleSet()) == isIntact)
    }
  }

  @Test("rules that are written for the first time find what changed before")
  func start() {
    let left = stale(from: nil, to: RuleSet([port(["10.244.0.3"])]))
    #expect(left.contains(flow(to: "10.96.0.10", 53, answeredBy: "10.244.0.2")))
    #expect(!left.contains(flow(to: "10.96.0.10", 53, answeredBy: "10.244.0.3")))
  }

  @Test("they find it at a node's port, too, and where the last target has gone")
  func nodePortAtStart() {
    for (targets, isStale) in [(["10.244.0.3"], false), ([], true)] as [([String], Bool)] {
      let left = stale(from: nil, to: RuleSet([port(targets, nodePort: 30_053)]))
      #expect(left.contains(flow(to: "172.30.0.11", 30_053, answeredBy: "10.244.0.2")))
      #expect(left.contains(flow(to: "172.30.0.11", 30_053, answeredBy: "10.244.0.3")) == isStale)
      #expect(left.contains(flow(to: "10.96.0.10", 53, answeredBy: "10.244.0.3")) == isStale)
      // Another machine's port.
      #expect(!left.contains(flow(to: "198.51.100.7", 30_053, answeredBy: "198.51.100.7", 30_053)))
    }
    #expect(stale(from: nil, to: RuleSet([port(["10.244.0.3"], transport: .tcp, nodePort: 30_053)])).isEmpty)
  }

  @Test("a new target, TCP, and what didn't change leave nothing behind")
  func nothing() {
    #expect(
      stale(from: RuleSet([port(["10.244.0.2"])]), to: RuleSet([port(["10.244.0.2", "10.244.0.3"])]))
        .isEmpty)
    #expect(
      stale(
        from: RuleSet([port(["10.244.0.2"], transport: .tcp)]), to: RuleSet([port([], transport: .tcp)])
      ).isEmpty)
    #expect(stale(from: RuleSet(), to: RuleSet([port([])])).isEmpty)
  }
}
