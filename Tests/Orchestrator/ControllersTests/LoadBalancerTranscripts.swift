import IngressRules
import KubeAPI
import TestKit
import Testing

@testable import Controllers

/// Nodes and Services. After each command the plan is carried out, and what it changed is printed.
///
/// | command | effect |
/// |---|---|
/// | `node n1 192.0.2.11 [down]` | a node, whose agent listens at 10350 |
/// | `service web 80 53/UDP [local] [type=] [class=] [nodePort=]` | a Service's spec; its age and status stay |
/// | `service web 80 ips=A,B [inherited]` | with `externalIPs`, which were served before the controller started |
/// | `annotate n1 KEY` | the input becomes the node's annotation `martlet.io/KEY` |
/// | `label n1 KEY VALUE` | a label of a node, or of a Service |
/// | `restrict web [KEY VALUE] [ranges=A,B]` | the Service's only annotation, and its `loadBalancerSourceRanges` |
/// | `ingress [none [briefly]] [yield=shop/web]` | whether Martlet serves an Ingress, and which Service may take its ports |
/// | `stuck web` | writes of this Service's status fail, until the next `stuck` |
/// | `shadowed` | the node ports that don't get their traffic |
/// | `pods web n1 …` | the nodes with a ready pod of it |
/// | `hostport agent n1 80 [app=web] [ip=] [hostNetwork]` | a pod with a host port; Service web selects `app=web` |
/// | `foreign web 198.51.100.1` | another controller writes its address |
/// | `remove web`, `disable` | |
struct LoadBalancerWorld {
  private var nodes: [String: Value] = [:]
  private var services: [String: Value] = [:]
  private var slices: [String: [Value]] = ["default/kubernetes": [["ports": [["port": 7_443]]]]]
  private var pods: [String: Value] = [:]
  private var settings = LoadBalancerSettings()
  private var revision = 0
  private var classes: IngressClasses?
  private var inherited: Set<String> = []
  private var ingressMayReturn = false
  private var stuck: String = ""

  private var plan: LoadBalancerPlan {
    LoadBalancerPlan(
      services: services.sorted { $0.key < $1.key }.map(\.value), nodes: Array(nodes.values),
      slices: { slices[$0] ?? [] }, pods: { _ in pods.sorted { $0.key < $1.key }.map(\.value) }, classes: classes,
      ingressMayReturn: ingressMayReturn, wasServed: { inherited.contains($0.name) }, settings: settings,
      now: Timestamp(secondsSinceEpoch: 0))
  }

  mutating func perform(_ command: GoldenCommand) throws -> String {
    let name = command.arguments.first ?? ""
    let words = Array(command.bareArguments.dropFirst())
    switch command.name {
    case "node":
      var node: Value = ["metadata": ["name": Value(name)]]
      node["status"]["addresses"] = [["type": "InternalIP", "address": Value(words[0])]]
      node["status"]["conditions"] = [["type": "Ready", "status": command.has("down") ? "Unknown" : "True"]]
      node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"] = 10_350
      node["spec"]["podCIDR"] = "10.244.0.0/24"
      nodes[name] = node
    case "annotate":
      nodes[name]?["metadata"]["annotations"]["martlet.io/" + words[0]] = Value(command.input.filter { $0 != "\n" })
    case "label":
      nodes[name]?["metadata"]["labels"][words[0]] = Value(words[1])
      services[name]?["metadata"]["labels"][words[0]] = Value(words[1])
    case "restrict":
      services[name]?["metadata"]["annotations"] = [:]
      if words.count == 2 { services[name]?["metadata"]["annotations"][words[0]] = Value(words[1]) }
      let ranges: [String] = (command.value("ranges") ?? "").split(separator: ",").map(String.init)
      services[name]?["spec"]["loadBalancerSourceRanges"] = Value(ranges)
    case "ingress":
      ingressMayReturn = command.has("briefly")
      let annotations: Value = [IngressClasses.yieldAnnotation: Value(command.value("yield"))]
      classes = name == "none" ? nil : IngressClasses([["metadata": ["name": "martlet", "annotations": annotations]]])
    case "stuck": stuck = name
    case "shadowed": return plan.shadowedNodePorts.map { "\($0): \($1)\n" }.sorted().joined()
    case "service":
      revision += 1
      var service = services[name] ?? ["metadata": ["namespace": "shop", "name": Value(name)]]
      service["metadata"].setDefault("resourceVersion", to: Value("\(revision)"))
      service["spec"] = ["type": Value(command.value("type") ?? "LoadBalancer")]
      service["spec"]["selector"] = ["app": Value(name)]
      service["spec"]["loadBalancerClass"] = Value(command.value("class"))
      service["spec"]["clusterIP"] = Value("10.96.0.\(revision)")
      service["spec"]["clusterIPs"] = [service["spec"]["clusterIP"]]
      for address in command.value("ips")?.split(separator: ",") ?? [] {
        service["spec"]["externalIPs"].append(Value(String(address)))
      }
      if command.has("inherited") { inherited.insert(name) }
      if command.has("local") { service["spec"]["externalTrafficPolicy"] = "Local" }
      for parts in words.map({ $0.split(separator: "/").map(String.init) }) {
        guard let number = Int(parts[0]) else { continue }
        var port: Value = ["port": Value(number), "protocol": Value(parts.count > 1 ? parts[1] : "TCP")]
        if let nodePort = command.integer("nodePort") { port["nodePort"] = Value(nodePort) }
        service["spec"]["ports"].append(port)
      }
      services[name] = service
    case "pods":
      slices["shop/\(name)"] = [["ports": [["port": 80]], "endpoints": .array(words.map { ["nodeName": Value($0)] })]]
    case "hostport":
      let labels: Value = ["app": Value(command.value("app") ?? "other")]
      let container: Value = ["ports": [["hostPort": Value(Int(words[1]) ?? 0), "hostIP": Value(command.value("ip"))]]]
      pods[name] = [
        "metadata": ["namespace": "shop", "name": Value(name), "labels": labels],
        "spec": [
          "nodeName": Value(words[0]), "hostNetwork": Value(command.has("hostNetwork")), "containers": [container],
        ],
      ]
    case "foreign": services[name]?["status"]["loadBalancer"]["ingress"] = [["ip": Value(words[0])]]
    case "remove": (services[name], pods[name]) = (nil, nil)
    case "disable": settings.isEnabled = false
    default: throw GoldenError(message: "unknown command \(command.name)")
    }
    // A Service that waits learns in a second round who has taken another of its ports.
    let text = carryOut() + carryOut()
    #expect(plan.changes.allSatisfy { AnyObjectView($0.service).name == stuck }, "the plan comes to rest")
    return text
  }

  private mutating func carryOut() -> String {
    var text = ""
    for change in plan.changes where AnyObjectView(change.service).name != stuck {
      let service = AnyObjectView(change.service)
      services[service.name] = change.service
      let addresses = change.service["status"]["loadBalancer"]["ingress"].elements.compactMap { $0["ip"].string }
      let condition = service.conditions.last?["message"].string ?? "no condition"
      text += "\(service.name) [\(addresses.joined(separator: " "))]: \(condition)\n"
      if let refusal = change.refusal ?? change.externalRefusal { text += "  warning: \(refusal)\n" }
      for (port, pod) in change.takers.sorted(by: { $0.key < $1.key }) {
        text += "  warning on pod \(AnyObjectView(pod).name): \(port)\n"
      }
    }
    return text
  }
}

@Suite("Load balancers") struct LoadBalancerTranscripts {
  @Test(arguments: GoldenRunner(folder: "Golden/LoadBalancers").files)
  func transcript(file: String) throws {
    var world = LoadBalancerWorld()
    try GoldenRunner(folder: "Golden/LoadBalancers").run(file) { try world.perform($0) }
  }
}
