import KubeAPI
import KubeClient
import Netfilter
import Primitives
import TestKit
import Testing

@testable import ServiceProxy

/// A cluster's pods and network policies, and the rules of node `n1`, whose block is 10.244.1.0/24.
///
/// | command | effect |
/// |---|---|
/// | `pod shop/web node=n1 ip=10.244.1.2 app=web http=80` | a pod with a label and a named port; also `phase=`, `host` |
/// | `policy shop/db` | a policy; the input is its spec |
/// | `remove shop/db` | the pod or policy of that name |
/// | `change` | what changes since the last `change` |
struct PolicyWorld {
  var pods: [String: Value] = [:]
  var plan: PolicyPlan = PolicyPlan()
  var written = PolicyRules()
  private var clock = 100

  var rules: PolicyRules {
    mutating get {
      if hasNewPods { plan.update(compiler) }
      hasNewPods = false
      return plan.rules()
    }
  }

  private var compiler: PolicyCompiler {
    let namespaces: [Value] = ["kube-system", "shop", "tools"].map { (name: String) in
      ["metadata": ["name": Value(name), "labels": ["kubernetes.io/metadata.name": Value(name)]]]
    }
    return PolicyCompiler(
      pods: pods.values.compactMap { PolicyPod($0) }, namespaces: namespaces, node: "n1",
      podCIDR: CIDR(podsOf: ["spec": ["podCIDR": "10.244.1.0/24"]], .v4))
  }

  /// Whether pods have changed since the plan heard of them.
  private var hasNewPods: Bool = false

  mutating func perform(_ command: GoldenCommand) throws -> String {
    let key = command.arguments.first ?? "-/-"
    let names = key.split(separator: "/").map { Value(String($0)) }
    clock += 1
    var object: Value = [
      "metadata": ["namespace": names[0], "name": names[1], "uid": names[1], "creationTimestamp": Value("\(clock)")]
    ]
    switch command.name {
    case "pod":
      object["metadata"]["labels"]["app"] = Value(command.value("app"))
      object["spec"] = ["nodeName": Value(command.value("node")), "hostNetwork": Value(command.has("host"))]
      if let port = command.integer("http") {
        object["spec"]["containers"] = [["ports": [["name": "http", "containerPort": Value(port)]]]]
      }
      object["status"] = ["podIP": Value(command.value("ip")), "phase": Value(command.value("phase"))]
      pods[key] = object
      hasNewPods = true
    case "policy":
      object["spec"] = try Value(json: Array(command.input.utf8))
      plan.update(ObjectKey(object), to: object)
    case "remove":
      if pods.removeValue(forKey: key) != nil { hasNewPods = true }
      plan.update(ObjectKey(object), to: nil)
    case "change":
      let new = rules
      defer { written = new }
      return PolicyScript.change(from: .init(v4: written), to: .init(v4: new))
    default: throw GoldenError(message: "unknown command \(command.name)")
    }
    return ""
  }
}

@Suite("Policy rules") struct PolicyTranscripts {
  @Test(arguments: GoldenRunner(folder: "Golden/Policies").files)
  func transcript(file: String) throws {
    var world = PolicyWorld()
    try GoldenRunner(folder: "Golden/Policies").run(file) { try world.perform($0) }
  }

  @Test func `more peers make larger sets, and no more rules`() throws {
    var world = PolicyWorld()
    _ = try world.perform(GoldenCommand(text: "pod shop/db node=n1 ip=10.244.1.2 app=db"))
    let spec = #"{"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [{"from": [{"podSelector": {}}]}]}"#
    _ = try world.perform(GoldenCommand(text: "policy shop/all\n\(spec)"))
    let before = world.rules
    for number in 0..<500 {
      let address = "10.244.\(2 + number / 200).\(2 + number % 200)"
      _ = try world.perform(GoldenCommand(text: "pod shop/p\(number) node=n2 ip=\(address) app=web"))
    }
    let after = world.rules
    let lines = PolicyScript.change(from: .init(v4: before), to: .init(v4: after)).split(separator: "\n")
    #expect(lines.count == 1 && lines[0].hasPrefix("add element") && after.podSets["from-all-0"]?.count == 501)
  }

  @Test(arguments: [100, 5_000])
  func `a change of one policy takes the same steps among any number`(count: Int) throws {
    var world = PolicyWorld()
    func write(_ name: String, app: String, port: Int) throws {
      let spec =
        #"{"podSelector": {"matchLabels": {"app": "\#(app)"}}, "policyTypes": ["Ingress"], "#
        + #""ingress": [{"ports": [{"port": \#(port)}]}]}"#
      _ = try world.perform(GoldenCommand(text: "policy shop/\(name)\n\(spec)"))
    }
    func cost(_ name: String, app: String) throws -> (steps: Int, lines: Int) {
      let before = world.plan.steps
      try write(name, app: app, port: 81)
      let script = try world.perform(GoldenCommand(text: "change"))
      return (world.plan.steps - before, script.split(separator: "\n").count)
    }
    for number in 0..<count { try write("p\(number)", app: "a\(number)", port: 80) }
    for number in 0..<3 {
      _ = try world.perform(GoldenCommand(text: "pod shop/a\(number) node=n1 ip=10.244.1.\(number + 2) app=a\(number)"))
    }
    _ = try world.perform(GoldenCommand(text: "change"))
    #expect(try cost("p50", app: "a50") == (1, 0), "it selects no pod of this node")
    #expect(try cost("p0", app: "a0") == (4, 4), "one is compiled, three are joined, and one chain is written")
  }

  @Test func `a changed pod gives the rules of a new compilation, and mostly needs none`() throws {
    var (world, random, compilations) = (PolicyWorld(), RandomSource(seed: 1), 0)
    let spec = """
      {"policyTypes": ["Ingress", "Egress"], "egress": [{"ports": [{"port": "http"}]}], "ingress": [{"from": [
       {"podSelector": {"matchLabels": {"app": "a0"}}},
       {"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "a1"}}}]}]}
      """
    for line in ["policy shop/all\n" + spec, "pod shop/db node=n1 ip=10.244.1.2", "change"] {
      _ = try world.perform(GoldenCommand(text: line))
    }
    var plan = world.plan
    for _ in 0..<500 {
      let key = "\(random.below(2) == 0 ? "shop" : "tools")/p\(random.below(8))"
      let old = world.pods[key].flatMap { PolicyPod($0) }
      let pod =
        "node=n\(random.below(30)) ip=10.244.2.\(random.below(200)) app=a\(random.below(3)) http=8\(random.below(2))"
      _ = try world.perform(GoldenCommand(text: random.below(4) == 0 ? "remove \(key)" : "pod \(key) \(pod)"))
      let expected = world.rules
      if !plan.replace(old, by: world.pods[key].flatMap { PolicyPod($0) }) {
        (plan, compilations) = (world.plan, compilations + 1)
      }
      if random.below(5) == 0 {
        let policy: Value = [
          "metadata": ["namespace": "shop", "name": "all", "uid": "all"], "spec": try Value(json: Array(spec.utf8)),
        ]
        plan.update(ObjectKey(policy), to: policy)
      }
      #expect(plan.rules() == expected)
    }
    #expect((10..<100).contains(compilations))
  }

  @Test(arguments: [
    (#"{"podSelector": {}}"#, ""),
    (#"{"namespaceSelector": {}, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}}"#, ""),
    (#"{"namespaceSelector": {}, "podSelector": {"matchLabels": {"k8s-app": "martlet-ingress"}}}"#, "1.1 1.255 2.255"),
    (#"{"ipBlock": {"cidr": "192.0.2.0/24"}}"#, "1.1 1.255 2.1 2.255"),
    (#"{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["192.0.2.2/32"]}}"#, "1.1 1.255"),
    (#"{"ipBlock": {"cidr": "10.244.2.1/32"}}"#, "2.1 2.255"),
    (#"{"ipBlock": {"cidr": "10.244.1.255/32"}}"#, "1.1 1.255"),
  ])
  func `a peer admits the Ingress and the gateways of these nodes`(peer: String, admitted: String) throws {
    let nodes: [PolicyNode] = [1, 2].map { (number: Int) in
      let address: Value = ["type": "InternalIP", "address": Value("192.0.2.\(number)")]
      return PolicyNode(["spec": ["podCIDR": Value("10.244.\(number).0/24")], "status": ["addresses": [address]]])
    }
    let pod: Value = ["metadata": ["namespace": "shop"], "spec": ["nodeName": "n1"], "status": ["podIP": "10.244.1.2"]]
    var compiler = PolicyCompiler(
      pods: [try #require(PolicyPod(pod))], namespaces: [["metadata": ["name": "kube-system"]]], nodes: nodes,
      node: "n1", podCIDR: CIDR("10.244.1.0/24"))
    let spec: Value = try Value(json: #"{"policyTypes": ["Ingress"], "ingress": [{"from": [\#(peer)]}]}"#)
    let fragment = compiler.compile(["metadata": ["namespace": "shop"], "spec": spec])
    let rules: PolicyRules = compiler.join([try #require(fragment)])
    let allowances = try #require(rules.sides[.ingress]?.isolated.values.first)
    let found: [String] = try ["1.1", "1.255", "2.1", "2.255"].filter { text in
      let address: IPAddress = try #require(IPAddress("10.244." + text))
      return allowances.contains { allowance in
        switch allowance.peer {
        case .anybody: true
        case .pods(let set): rules.podSets[set]?.contains(address) == true
        case .addresses(let ranges): ranges.contains { $0.contains(address) }
        }
      }
    }
    #expect(found.joined(separator: " ") == admitted)
  }

  @Test func `ranges reach the ends of the address space`() {
    let all: ClosedRange<UInt32> = 0...UInt32.max
    #expect(all.subtracting([20...UInt32.max, 0...9]) == [10...19])
    #expect(all.subtracting([all]).isEmpty)
    #expect(ClosedRange<UInt32>.merging([5...UInt32.max, 0...4, 7...8]) == [all])
    let v6 = ["::/0", "::/1", "8000::/1"].compactMap { CIDR($0)?.range }
    #expect(v6[0].subtracting([v6[1]]) == [v6[2]] && ClosedRange.merging([v6[2], v6[1]]) == [v6[0]])
  }

  @Test func `a pod with IPv4 alone doesn't hold a dual-stack node's other addresses to its rules`() throws {
    var world = PolicyWorld()
    _ = try world.perform(GoldenCommand(text: "pod shop/db node=n1 ip=10.244.1.2 app=db"))
    _ = try world.perform(GoldenCommand(text: "policy shop/all\n" + #"{"policyTypes": ["Ingress"]}"#))
    let v4 = world.rules
    let pods = world.pods.values.compactMap { PolicyPod($0) }
    world.plan.update(PolicyCompiler(pods: pods, namespaces: [], node: "n1", podCIDR: CIDR("fd00::/120"), family: .v6))
    let script = PolicyScript.change(from: nil, to: .init(v4: v4, v6: world.rules))
    #expect(!script.contains("table ip6") && script.contains("ip6 saddr != fd00::2-fd00::fe drop"))
  }
}
