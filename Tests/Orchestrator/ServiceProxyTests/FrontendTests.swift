import Testing

@testable import ServiceProxy

/// What a userspace proxy serves, and whom it asks.
@Suite("Frontends")
struct FrontendTests {
  typealias Place = Frontend.Place
  typealias Target = ServicePort.Target

  private let targets = (2...4).map { Target(address: "10.244.0.\($0)", port: 8_080) }

  private func web(
    transport: ServicePort.Transport = .tcp, targets: [Target], externalTargets: [Target]
  ) -> ServicePort {
    ServicePort(
      name: "default/web", transport: transport, port: 80, clusterAddresses: ["10.96.0.1"],
      externalAddresses: ["192.0.2.1", "192.0.2.2"], nodePort: 30_080, targets: targets,
      externalTargets: externalTargets, keepsSource: false, affinitySeconds: nil,
      guardedAddresses: ["192.0.2.2"], clientNetworks: ["198.51.100.0/24"])
  }

  @Test("each address of a service is a place with its own targets")
  func places() {
    let own = [targets[0]]
    let frontends = Frontend.all(RuleSet([web(targets: targets, externalTargets: own)]))
    #expect(frontends.count == 4)
    #expect(frontends[Place(address: "10.96.0.1", port: 80, transport: .tcp)]?.targets == targets)
    #expect(frontends[Place(address: "0.0.0.0", port: 30_080, transport: .tcp)]?.targets == own)
    #expect(frontends[Place(address: "192.0.2.1", port: 80, transport: .tcp)]?.clientNetworks == nil)
    #expect(frontends[Place(address: "192.0.2.2", port: 80, transport: .tcp)]?.clientNetworks == ["198.51.100.0/24"])
  }

  @Test("nobody listens where there is no target, nor for SCTP")
  func nothing() {
    let frontends = Frontend.all(RuleSet([web(targets: targets, externalTargets: [])]))
    #expect(Array(frontends.keys) == [Place(address: "10.96.0.1", port: 80, transport: .tcp)])
    #expect(Frontend.all(RuleSet([web(transport: .sctp, targets: targets, externalTargets: targets)])).isEmpty)
  }

  @Test("a client's own target comes first, unless it has gone")
  func candidates() {
    let frontend = Frontend(name: "default/web", service: "1", targets: targets)
    for target in targets {
      let order = frontend.candidates(remembered: target)
      #expect(order.first == target)
      #expect(order.sorted() == targets)
    }
    let gone = Target(address: "10.244.0.9", port: 8_080)
    #expect(frontend.candidates(remembered: gone).sorted() == targets)
  }

  @Test("source ranges are judged by their leading bits")
  func sourceRanges() {
    var frontend = Frontend(name: "default/web", service: "1", targets: targets)
    #expect(frontend.admits("203.0.113.1"))
    frontend.clientNetworks = ["198.51.100.0/24", "203.0.113.7/32"]
    #expect(frontend.admits("198.51.100.255") && frontend.admits("203.0.113.7"))
    #expect(!frontend.admits("198.51.101.0") && !frontend.admits("203.0.113.6"))
    frontend.clientNetworks = ["0.0.0.0/0"]
    #expect(frontend.admits("203.0.113.1"))
  }

  @Test("a client stays with its target for a time after its last connection")
  func sessionAffinity() {
    var affinity = SessionAffinity()
    let start = ContinuousClock.now
    affinity.remember(targets[0], for: "10.0.0.1", now: start)
    #expect(affinity.target(of: "10.0.0.1", seconds: 10, now: start + .seconds(9)) == targets[0])
    #expect(affinity.target(of: "10.0.0.1", seconds: 10, now: start + .seconds(10)) == nil)
    #expect(affinity.target(of: "10.0.0.2", seconds: 10, now: start) == nil)
    affinity.forget("10.0.0.1")
    #expect(affinity.target(of: "10.0.0.1", seconds: 10, now: start) == nil)
  }

  @Test("however many clients come, a bounded number is remembered, the newest among them")
  func bound() {
    var affinity = SessionAffinity()
    let start = ContinuousClock.now
    let count = SessionAffinity.Limits.clients
    for number in 0...count {
      affinity.remember(targets[0], for: "\(number)", now: start + .milliseconds(number))
    }
    let end = start + .milliseconds(count)
    #expect(affinity.target(of: "0", seconds: 10_800, now: end) == nil)
    #expect(affinity.target(of: "\(count - 1)", seconds: 10_800, now: end) == targets[0])
    #expect(affinity.target(of: "\(count)", seconds: 10_800, now: end) == targets[0])
  }
}
