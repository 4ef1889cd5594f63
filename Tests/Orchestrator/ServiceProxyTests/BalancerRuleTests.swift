import KubeAPI
import Primitives
import Testing

@testable import ServiceProxy

@Suite("Where and for whom the built-in load balancer opens") struct BalancerRuleTests {
  private var service: Value = [
    "metadata": ["namespace": "shop", "name": "web"],
    "spec": ["type": "LoadBalancer", "clusterIP": "10.96.0.9", "ports": [["port": 80, "nodePort": 30_080]]],
  ]
  private var slice: Value = [
    "addressType": "IPv4", "ports": [["port": 8_080]], "endpoints": [["addresses": ["10.244.2.2"], "nodeName": "n2"]],
  ]

  /// The rules of n1, which is at 192.0.2.11.
  private var rules: RuleSet {
    var place = NodePlace(name: "n1")
    place.addresses = ["192.0.2.11", "127.0.0.1"]
    return RuleSet(RuleSet.compile(service, [slice], for: place))
  }

  private var opened: [String] { rules.ports.values.flatMap(\.externalAddresses) }

  /// The ports at which the userspace proxy admits an outside client.
  private func ports(admitting client: String) -> Set<Int> {
    Set(Frontend.all(rules).filter { $0.key.address != "10.96.0.9" && $0.value.admits(client) }.map(\.key.port))
  }

  private mutating func grant(at addresses: [String], except exceptions: String? = nil) {
    let message = "Serves 80/TCP at \(addresses.joined(separator: ", "))" + (exceptions.map { " except \($0)" } ?? "")
    service["status"]["conditions"] = [["type": "NodeLoadBalancer", "status": "True", "message": Value(message)]]
    service["status"]["loadBalancer"]["ingress"] = .array(addresses.map { ["ip": Value($0)] })
  }

  @Test(arguments: [false, true])
  mutating func `source ranges cover the port and the node port`(byAnnotation: Bool) throws {
    let key: String = "service.beta.kubernetes.io/load-balancer-source-ranges"
    service["metadata"]["annotations"][key] = byAnnotation ? " 10.0.0.0/8, 198.51.100.0/24" : "0.0.0.0/0"
    if !byAnnotation { service["spec"]["loadBalancerSourceRanges"] = ["10.0.0.0/8", "198.51.100.0/24"] }
    #expect(ports(admitting: "203.0.113.1") == [], "before the controller has seen the Service")
    grant(at: ["192.0.2.11"])
    #expect(ports(admitting: "203.0.113.1") == [] && ports(admitting: "198.51.100.7") == [80, 30_080])
    let id: String = try #require(rules.ports.keys.first)
    let script: String = NftScript.change(from: RuleSet(), to: rules)
    #expect(script.contains(#"nodePorts { tcp . 30080 comment "shop/web" : goto n-\#(id) }"#))
    let admission: String = "n-\(id) ct original ip saddr 198.51.100.0/24 goto x-\(id)"
    #expect(script.contains("\(admission)\nadd rule ip martlet n-\(id) drop\n"))
  }

  @Test mutating func `a pending internal balancer admits nobody, and other balancers keep their node ports`() {
    service["metadata"]["annotations"]["service.beta.kubernetes.io/azure-load-balancer-internal"] = "true"
    #expect(ports(admitting: "10.0.0.1") == [])
    let pending: Value = service
    service["spec"]["loadBalancerClass"] = "example.com/cloud"
    #expect(ports(admitting: "10.0.0.1") == [30_080])
    service = pending
    service["status"]["loadBalancer"]["ingress"] = [["ip": "203.0.113.9"]]
    #expect(ports(admitting: "10.0.0.1") == [80, 30_080])
    service = pending
    service["metadata"]["annotations"]["martlet.io/keep-pending"] = ""
    #expect(ports(admitting: "10.0.0.1") == [30_080])
  }

  @Test mutating func `a proxy leaves the places that the plan has excepted`() {
    grant(at: ["192.0.2.11", "192.0.2.12"], except: "80/TCP@192.0.2.12, 80/TCP@n2")
    #expect(opened == ["192.0.2.11", "127.0.0.1"])
    grant(at: ["192.0.2.11"], except: "80/TCP@n1/127.0.0.1")
    #expect(opened == ["192.0.2.11"])
    for exception in ["80/TCP@n1", "80/TCP@n1/0.0.0.0", "*@n1"] {
      grant(at: ["192.0.2.12"], except: exception)
      #expect(opened == ["192.0.2.12"])
    }
  }

  @Test mutating func `with a local policy a node takes the port only while a pod of it serves`() {
    service["spec"]["externalTrafficPolicy"] = "Local"
    grant(at: ["192.0.2.12"])
    #expect(opened == ["192.0.2.12"])
    let ending: Value = ["ready": false, "serving": true, "terminating": true]
    slice["endpoints"].append(["addresses": ["10.244.1.2"], "nodeName": "n1", "conditions": ending])
    #expect(opened == ["192.0.2.12", "192.0.2.11", "127.0.0.1"])
  }
}
