import KubeAPI
import Netfilter
import Primitives
import TestKit
import Testing

@testable import ServiceProxy

/// A cluster's services and endpoints, and the rules of node `n1`.
///
/// | command | effect |
/// |---|---|
/// | `service web ip=10.96.0.1 ports=http:80:30080,dns:53/udp …` | a service: `name:port[/protocol][:nodePort]`; input lines are members of its spec as JSON; `balancer=` is the address of its load balancer |
/// | `slice web ports=http:8080 10.244.0.2@n1 10.244.1.2@n2!` | its only slice; `!` is not ready, `?` ends but serves; input lines are more endpoints as JSON |
/// | `slice web near=east,west …` | the zones that its endpoints are meant for, one after the other; `-` for none |
/// | `slice web hints=nodes …` | each endpoint is meant for its own node |
/// | `service web label=KEY …` | a service with that label |
/// | `zone east` | where this node is |
/// | `unreachable n2 192.0.2.12/32` | nodes that don't answer, and their networks; `@-` is an endpoint without a node |
/// | `cni` | a CNI plug-in connects this node's pods |
/// | `lost` | the endpoints whose connections are cut |
/// | `remove web` | service and slice |
/// | `blocks 10.96.0.0/12 …` | ServiceCIDRs, each with one block |
/// | `targets` | where packets from inside go |
/// | `clients NODE-IP` | the outside addresses, and who may use them |
/// | `full` | the whole program |
/// | `change` | what changes since the last `full` or `change` |
struct RuleWorld {
  var services: [String: Value] = [:]
  var slices: [String: [Value]] = [:]
  var blocks: [Value] = []
  var written = RuleSet()
  var place: NodePlace = NodePlace(name: "n1")

  var rules: RuleSet {
    RuleSet(
      RuleSet.compile(
        services: services.sorted { $0.key < $1.key }.map(\.value), slices: slices, for: place
      ).ports.values, blocks: blocks)
  }

  mutating func perform(_ command: GoldenCommand) throws -> String {
    let name = command.arguments.first ?? ""
    switch command.name {
    case "service":
      var spec: Value = ["type": Value(command.value("type") ?? "ClusterIP")]
      if let address = command.value("ip") { spec["clusterIP"] = Value(address) }
      for line in command.input.split(separator: "\n") {
        for member in try Value(json: Array(line.utf8)).members { spec[member.key] = member.value }
      }
      spec["ports"] = .array(
        (command.value("ports") ?? "").split(separator: ",").map { text in
          let parts = text.split(separator: ":").map(String.init)
          let number = parts[1].split(separator: "/")
          var port: Value = ["name": Value(parts[0]), "port": Value(Int(number[0]) ?? 0)]
          if number.count > 1 { port["protocol"] = Value(number[1].uppercased()) }
          if parts.count > 2 { port["nodePort"] = Value(Int(parts[2]) ?? 0) }
          return port
        })
      services[name] = ["metadata": ["namespace": "default", "name": Value(name)], "spec": spec]
      if let label = command.value("label") { services[name]?["metadata"]["labels"][label] = "" }
      if let address = command.value("balancer") {
        services[name]?["status"]["loadBalancer"]["ingress"] = [["ip": Value(address)]]
        services[name]?["status"]["loadBalancer"]["ingress"][0]["ipMode"] = Value(command.value("mode"))
      }
    case "slice":
      var slice: Value = ["addressType": "IPv4"]
      slice["ports"] = .array(
        (command.value("ports") ?? "").split(separator: ",").map { text in
          let parts = text.split(separator: ":").map(String.init)
          let number = parts[1].split(separator: "/")
          return [
            "name": Value(parts[0]), "port": Value(Int(number[0]) ?? 0),
            "protocol": Value(number.count > 1 ? number[1].uppercased() : "TCP"),
          ]
        })
      let zones = (command.value("near") ?? "").split(separator: ",").map(String.init)
      slice["endpoints"] = .array(
        command.bareArguments.dropFirst().enumerated().map { index, text in
          let parts = text.split(separator: "@")
          let node = parts[1].filter { !"!?-".contains($0) }
          var endpoint: Value = [
            "addresses": [Value(String(parts[0]))], "nodeName": Value(node),
            "conditions": [
              "ready": Value(!text.hasSuffix("!") && !text.hasSuffix("?")),
              "serving": Value(!text.hasSuffix("!")), "terminating": Value(text.hasSuffix("?")),
            ],
          ]
          if index < zones.count, zones[index] != "-" {
            endpoint["hints"] = ["forZones": [["name": Value(zones[index])]]]
          }
          if command.value("hints") == "nodes" { endpoint["hints"]["forNodes"] = [["name": Value(node)]] }
          return endpoint
        })
      for line in command.input.split(separator: "\n") { slice["endpoints"].append(try Value(json: Array(line.utf8))) }
      slices["default/\(name)"] = [slice]
    case "clients":
      place.nodeIPs = [name].compactMap { IPAddress($0) }
      return rules.ports.values.map { "\($0.externalAddresses) for \($0.clientNetworks)" }.joined()
    case "cni": place.usesCNI = true
    case "zone": place.zone = name
    case "unreachable":
      let words = command.bareArguments.map { String($0) }
      place.unreachable = UnreachableNodes(names: Set(words), networks: words.compactMap { CIDR($0) })
    case "lost": return "\(rules.ports.values.flatMap { $0.lost }.sorted())"
    case "remove":
      services[name] = nil
      slices["default/\(name)"] = nil
    case "blocks": blocks = command.bareArguments.map { ["spec": ["cidrs": [Value(String($0))]]] }
    case "targets": return "\(rules.ports.values.flatMap { $0.targets }.sorted())"
    case "full":
      written = rules
      return NftScript.full(written, .init(pods: CIDR.networks("10.244.0.0/16") ?? []))
    case "change":
      let new = rules
      defer { written = new }
      return NftScript.change(from: written, to: new)
    default: throw GoldenError(message: "unknown command \(command.name)")
    }
    return ""
  }
}

@Suite("Service rules") struct RuleTranscripts {
  @Test(arguments: GoldenRunner().files)
  func transcript(file: String) throws {
    var world = RuleWorld()
    try GoldenRunner().run(file) { try world.perform($0) }
  }

  @Test func `unreachable nodes never empty a service, and only their endpoints are cut`() throws {
    for seed: UInt64 in 0..<200 {
      var (random, world) = (RandomSource(seed: seed), RuleWorld())
      let states = (1...4).map { _ in ["", "", "!", "?"][Int(random.below(4))] }
      let zones = (1...4).map { _ in random.oneIn(2) ? "east" : "west" }.joined(separator: ",")
      let endpoints = (1...4).map { "10.244.\($0).2@n\($0)\(states[$0 - 1])" }.joined(separator: " ")
      let policy = #"{"internalTrafficPolicy": "\#(random.oneIn(4) ? "Local" : "Cluster")"}"#
      for text in [
        "zone east", "service web ip=10.96.0.9 ports=a:80\n\(policy)",
        "slice web ports=a:80 near=\(zones) \(endpoints)",
      ] {
        _ = try world.perform(GoldenCommand(text: text))
      }
      let before = try #require(world.rules.ports.first).value
      let nodes = (2...4).filter { _ in random.oneIn(2) }
      world.place.unreachable.names = Set(nodes.map { "n\($0)" })
      let after = try #require(world.rules.ports.first).value
      let doubted = Set(nodes.map { ServicePort.Target(address: "10.244.\($0).2", port: 80) })
      #expect(after.targets.isEmpty == before.targets.isEmpty, "seed \(seed)")
      if before.serving.isSubset(of: doubted) {
        #expect(after == before, "seed \(seed)")
      } else {
        #expect(after.lost == doubted && after.serving == before.serving.subtracting(doubted), "seed \(seed)")
      }
    }
  }

  @Test func `load balancers hear of ready pods on this node`() throws {
    func endpoint(_ address: String, _ node: String, isReady: Bool = true) -> Value {
      ["addresses": [Value(address)], "nodeName": Value(node), "conditions": ["ready": Value(isReady)]]
    }
    let slice: Value = [
      "endpoints": [
        endpoint("10.244.0.2", "n1"), endpoint("10.244.0.3", "n1", isReady: false), endpoint("10.244.1.2", "n2"),
        endpoint("fd00::2", "n1"),
      ], "ports": [["port": 80]],
    ]
    var service: Value = ["metadata": ["namespace": "shop", "name": "web"], "spec": ["healthCheckNodePort": 30_900]]
    let check = try #require(HealthCheck(service, [slice, slice], node: "n1"))
    #expect(check.port == 30_900 && check.endpoints == 1)
    #expect(
      check.answer.jsonString
        == #"{"service":{"namespace":"shop","name":"web"},"localEndpoints":1,"serviceProxyHealthy":true}"#)
    #expect(HealthCheck(service, [["endpoints": slice["endpoints"]]], node: "n1")?.endpoints == 0)
    var health: ProxyHealth = ProxyHealth()
    let start: Timestamp = Timestamp(secondsSinceEpoch: 1_000, nanoseconds: 0)
    health.noteChange(at: start)
    let statuses: [Int] = [59, 60].map { check.answer(health, now: start.adding(.seconds($0))).status }
    #expect(statuses == [200, 503])
    service["spec"].remove("healthCheckNodePort")
    #expect(HealthCheck(service, [slice], node: "n1") == nil)
  }

  @Test func `services of another proxy are left to it`() {
    var service: Value = [
      "metadata": ["namespace": "shop", "name": "web"],
      "spec": ["clusterIP": "10.96.0.9", "ports": [["port": 80]], "healthCheckNodePort": 30_900],
    ]
    func isServed() -> Bool { !RuleSet.compile(service, [], for: NodePlace(name: "n1")).isEmpty }
    #expect(isServed() && HealthCheck(service, [], node: "n1") != nil)
    service["metadata"]["labels"] = ["service.kubernetes.io/service-proxy-name": "mesh"]
    #expect(!isServed() && HealthCheck(service, [], node: "n1") == nil)
  }

  @Test func `the built-in load balancer takes only granted ports, at the machine's addresses`() throws {
    var service: Value = ["metadata": ["namespace": "shop", "name": "web"]]
    service["spec"] = ["type": "LoadBalancer", "clusterIP": "10.96.0.9"]
    service["spec"]["ports"] = [["port": 53, "nodePort": 32_379], ["port": 6_443, "nodePort": 30_000]]
    service["status"]["loadBalancer"]["ingress"] = [["ip": "192.0.2.12"]]
    let place = NodePlace(
      name: "n1", node: ["spec": ["podCIDR": "10.244.1.0/24"]],
      machine: ["127.0.0.1", "127.0.0.53", "10.244.1.1", "192.0.2.11"].compactMap { IPAddress($0) },
      servesLoopback: true, reservedPorts: ["32379/TCP"])
    #expect(RuleSet.compile(service, [], for: place).map(\.externalAddresses) == [["192.0.2.12"], ["192.0.2.12"]])
    let message: Value = "Serves 53/TCP at 192.0.2.12; port 6443/TCP is reserved for the nodes themselves"
    service["status"]["conditions"] = [["type": "NodeLoadBalancer", "status": "True", "message": message]]
    let ports = RuleSet.compile(service, [], for: place)
    #expect(ports.map(\.externalAddresses) == [["192.0.2.12", "192.0.2.11", "127.0.0.1"], []])
    #expect(ports.map(\.nodePort) == [nil, 30_000])
  }

  @Test func `external IPs get no ClusterIP, gateway or tunnel port, and only what was granted`() {
    var node: Value = ["spec": ["podCIDR": "10.244.1.0/24"]]
    node["metadata"]["annotations"]["martlet.io/pod-network"] = #"{"mode":"auto","vxlanPort":31000}"#
    let place = NodePlace(name: "n1", node: node, machine: [], servesLoopback: true, reservedPorts: [])
    let holder: Value = ["metadata": ["name": "db"], "spec": ["clusterIP": "10.96.0.5", "ports": [["port": 53]]]]
    var service: Value = ["metadata": ["name": "web"], "spec": ["clusterIP": "10.96.0.9"]]
    service["spec"]["externalIPs"] = ["10.96.0.5", "10.244.1.1", "192.0.2.7", "192.0.2.8"]
    service["spec"]["ports"] = [["port": 53], ["port": 80], ["port": 31_000, "nodePort": 31_000, "protocol": "UDP"]]
    func served() -> [String] {
      let ports = RuleSet.compile(services: [holder, service], slices: [:], for: place).ports.values
      #expect(ports.allSatisfy { $0.nodePort == nil })
      return ports.flatMap { port in port.externalAddresses.map { "\($0):\(port.port)" } }.sorted()
    }
    #expect(served() == ["192.0.2.7:53", "192.0.2.7:80", "192.0.2.8:53", "192.0.2.8:80"])
    let message: Value = "Serves 53/TCP at 192.0.2.7; port 80/TCP at 192.0.2.8 is in use"
    service["status"]["conditions"] = [["type": "ExternalIPs", "status": "True", "message": message]]
    #expect(served() == ["192.0.2.7:53"])
    service["status"]["conditions"][0]["status"] = "False"
    #expect(served().isEmpty)
  }

  @Test func `comments are as short as nft wants them`() {
    let name = String(repeating: "a", count: 63)
    let port = ServicePort(
      name: "\(name)/\(name):\(name)", transport: .tcp, port: 80, clusterAddresses: ["10.96.0.1"],
      externalAddresses: [], nodePort: nil, targets: [], externalTargets: [], keepsSource: false,
      affinitySeconds: nil)
    let script = NftScript.change(from: RuleSet(), to: RuleSet([port]))
    #expect(script.contains("comment \"\(name)/\(name):\" }"))
  }

  @Test func `no text from the API reaches the kernel's program but addresses`() {
    for address in ["1.2.3", "1.2.3.4.5", "01.2.3.4", "1.2.3.4; drop", "256.1.1.1", "", "::1"] {
      #expect(IPFamily.v4.address(address) == nil, "\(address)")
    }
    for address in ["1.2.3.4", "fd00::1; drop", "fe80::1%eth0", "fd00::/64"] {
      #expect(IPFamily.v6.address(address) == nil, "\(address)")
    }
    #expect(IPFamily.v4.address("10.244.0.255") == "10.244.0.255" && IPFamily.v6.address("FD00:0::01") == "fd00::1")
  }
}
