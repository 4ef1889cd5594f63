import IngressRules
import KubeAPI
import Testing

@testable import Controllers

@Suite("Ports that are taken from the Ingress") struct IngressReachTests {
  private static let granted: Value = [
    "conditions": [["type": "NodeLoadBalancer", "status": "True", "message": "Serves 80/TCP at 192.0.2.1"]]
  ]

  private func service(_ spec: Value, ports: Value = [["port": 80]], status: Value = [:]) -> Value {
    var service: Value = ["metadata": ["namespace": "edge", "name": "other"], "spec": spec, "status": status]
    service["spec"]["ports"] = ports
    return service
  }

  private func pod(hostIP: String = "", hostNetwork: Bool = false) -> Value {
    let container: Value = ["ports": [["hostPort": 80, "hostIP": Value(hostIP)]]]
    return [
      "metadata": ["namespace": "edge", "name": "agent"],
      "spec": ["nodeName": "n2", "hostNetwork": Value(hostNetwork), "containers": [container]],
    ]
  }

  /// The outcome for a cluster of two nodes.
  private func outcome(
    services: [Value] = [], pods: [Value] = [], hasTLS: Bool = false, ports: IngressPorts? = nil
  ) -> IngressReach.Outcome {
    let nodes = (1...2).map { number in
      var node: Value = ports?.nodePatch ?? [:]
      node["metadata"]["name"] = Value("n\(number)")
      node["status"]["addresses"] = [["type": "InternalIP", "address": Value("192.0.2.\(number)")]]
      node["status"]["conditions"] = [["type": "Ready", "status": "True"]]
      return node
    }
    let reach = IngressReach(
      nodes: nodes, services: { port in services.filter { IngressReach.outsidePorts(of: $0).contains(port) } },
      pods: { _ in pods }, listeners: { socket in pods.filter { IngressReach.sockets(of: $0).contains(socket) } })
    return reach.outcome(for: IngressView(hasTLS ? ["spec": ["tls": [["secretName": "a"]]]] : [:]))
  }

  @Test func `a node whose controller stays down is left out, unless no other serves`() {
    func addresses(down: [Bool]) -> [String] {
      let nodes: [Value] = down.enumerated().map { index, isDown in
        var ports: IngressPorts = IngressPorts(http: 80, https: 443)
        ports.states[80] = .held
        ports.isDown = isDown
        var node: Value = ports.nodePatch
        node["status"]["addresses"] = [["type": "InternalIP", "address": Value("192.0.2.\(index + 1)")]]
        node["status"]["conditions"] = [["type": "Ready", "status": "True"]]
        return node
      }
      let reach: IngressReach = IngressReach(nodes: nodes, services: { _ in [] }, pods: { _ in [] })
      return reach.outcome(for: IngressView([:])).status.elements.compactMap { $0["ip"].string }
    }
    #expect(addresses(down: [true, false]) == ["192.0.2.2"])
    #expect(addresses(down: [true, true]) == ["192.0.2.1", "192.0.2.2"])
  }

  @Test func `a node has an address of each family, and a Service takes those of its own`() {
    let addresses: Value = [
      ["type": "InternalIP", "address": "2001:db8::1"], ["type": "InternalIP", "address": "203.0.113.1"],
    ]
    let node: Value = ["status": ["addresses": addresses, "conditions": [["type": "Ready", "status": "True"]]]]
    func status(taken families: Value...) -> Value {
      let rivals = families.map { service(["ipFamilies": [$0]], ports: [["port": 1, "nodePort": 80]]) }
      return IngressReach(nodes: [node], services: { _ in rivals }, pods: { _ in [] }).outcome(for: IngressView([:]))
        .status
    }
    #expect(status() == [["ip": "203.0.113.1"], ["ip": "2001:db8::1"]])
    #expect(status(taken: "IPv4") == [["ip": "2001:db8::1"]])
    #expect(status(taken: "IPv6") == [["ip": "203.0.113.1"]])
  }

  @Test func `a load balancer takes the port on every node`() {
    let balancer = service(["type": "LoadBalancer"], status: Self.granted)
    let plain = outcome(services: [balancer])
    #expect(plain.status == [] && plain.holders.map(\.name) == ["Service edge/other"])
    #expect(plain.problems == [.portTaken(80, holder: "Service edge/other", addresses: 2, of: 2)])
    let ports: Value = [
      ["port": 80, "protocol": "TCP", "error": "martlet.io/PortTaken"], ["port": 443, "protocol": "TCP"],
    ]
    #expect(outcome(services: [balancer], hasTLS: true).status[0] == ["ip": "192.0.2.1", "ports": ports])
    let moved = outcome(services: [balancer], ports: IngressPorts(http: 8_080, https: 8_443))
    #expect(moved.problems.isEmpty && moved.status.elements.count == 2)
  }

  @Test func `the node says who has the socket that a hostNetwork pod wants`() {
    var ports = IngressPorts(http: 80, https: 443)
    ports.states = [80: .held, 443: .held]
    let won = outcome(pods: [pod(hostNetwork: true)], ports: ports)
    #expect(won.problems == [.portWanted(80, pod: "Pod edge/agent")] && won.status.elements.count == 2)
    #expect(won.blocked.map(\.name) == ["Pod edge/agent"] && won.holders.isEmpty)
    ports.states[80] = .failed
    let lost = outcome(pods: [pod(hostNetwork: true)], ports: ports)
    #expect(lost.status == [] && lost.blocked.isEmpty && lost.holders.map(\.name) == ["A program on node n1"])
  }

  @Test func `port 443 concerns Ingresses with TLS`() {
    let secure = service(["type": "NodePort"], ports: [["port": 1, "nodePort": 443]])
    #expect(outcome(services: [secure]).problems.isEmpty)
    #expect(outcome(services: [secure], hasTLS: true).holders.map(\.port) == [443])
  }

  @Test func `a host port, an external IP and a foreign load balancer take one address`() {
    let outcomes = [
      outcome(pods: [pod()]), outcome(services: [service(["externalIPs": ["192.0.2.2"]])]),
      outcome(services: [
        service(["type": "LoadBalancer"], status: ["loadBalancer": ["ingress": [["ip": "192.0.2.2"]]]])
      ]),
    ]
    for outcome in outcomes { #expect(outcome.status == [["ip": "192.0.2.1"]] && outcome.problems.count == 1) }
  }

  @Test func `what gets no packets of the Ingress takes nothing`() {
    let services = [
      service([:]), service(["type": "LoadBalancer"]),
      service(["externalIPs": ["192.0.2.2"]], ports: [["port": 80, "protocol": "UDP"]]),
      service(["type": "LoadBalancer"], status: ["loadBalancer": ["ingress": [["ip": "198.51.100.1"]]]]),
    ]
    let found = outcome(services: services, pods: [pod(hostIP: "127.0.0.1"), pod(hostNetwork: true)], hasTLS: true)
    #expect(found == IngressReach.Outcome(status: [["ip": "192.0.2.1"], ["ip": "192.0.2.2"]]))
  }
}
