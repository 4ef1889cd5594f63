import KubeAPI

/// Finds the selectors and named ports of a network policy that match nothing. Such a policy is valid, and a misspelt
/// label in it fails silently: pods stay unprotected, or connections time out.
struct NetworkPolicyAdvice {
  struct Finding: Equatable {
    var reason: String
    var message: String
  }

  /// The most findings for one policy.
  static let limit = 10
  /// A stand-in pod that represents the nodes' DNS servers in policies; see `PolicyCompiler`.
  private static let nameServer: Value = [
    "metadata": ["labels": ["k8s-app": "kube-dns"]],
    "spec": [
      "containers": [["ports": [["name": "dns", "protocol": "UDP"], ["name": "dns-tcp", "protocol": "TCP"]]]]
    ],
  ]
  private static let ingressController: Value = ["metadata": ["labels": BuiltInIngress.labels]]

  private(set) var findings: [Finding] = []

  /// - Parameters:
  ///   - all: the namespaces; read only for a rule that looks beyond the policy's own.
  ///   - pods: those of a namespace.
  init(_ policy: Value, namespaces all: @autoclosure () -> [Value], pods: (String) -> [Value]) {
    func namespaces() -> [AnyObjectView] { all().map { AnyObjectView($0) } }
    let home = AnyObjectView(policy).namespace
    let spec = policy["spec"]
    let selector = Self.selector(spec["podSelector"])
    let selected = pods(home).filter { selector.matches($0["metadata"]["labels"]) }
    if selected.isEmpty, !selector.isEverything {
      note("NoPodSelected", "spec.podSelector (\(selector)) matches no pod of namespace \(home)")
    }
    for (type, direction, list) in [("Ingress", "ingress", "from"), ("Egress", "egress", "to")] {
      guard spec["policyTypes"].strings.contains(type) else {
        if !spec[direction].isEmpty {
          note("RulesIgnored", "spec.\(direction) has no effect: policyTypes lacks \(type)")
        }
        continue
      }
      func candidates(_ namespace: String) -> [Value] {
        let standIn: Value = direction == "egress" ? Self.nameServer : Self.ingressController
        return pods(namespace) + (namespace == "kube-system" ? [standIn] : [])
      }
      for (number, rule) in spec[direction].elements.enumerated() {
        let path = "spec.\(direction)[\(number)]"
        var peers: [Value] = []
        for (index, peer) in rule[list].elements.enumerated() {
          peers += check(peer, "\(path).\(list)[\(index)]", home: home, namespaces, candidates)
        }
        let isOpen = rule[list].isEmpty || rule[list].elements.contains { !$0["ipBlock"].isNull }
        for (index, port) in rule["ports"].elements.enumerated() where port["port"].string != nil {
          let receivers =
            direction == "ingress" ? selected : isOpen ? namespaces().flatMap { candidates($0.name) } : peers
          check(port, "\(path).ports[\(index)]", receivers: receivers)
        }
      }
    }
  }

  private static func selector(_ object: Value) -> LabelSelector {
    object.isNull ? .everything : (try? LabelSelector(object: object)) ?? .nothing
  }

  private mutating func note(_ reason: String, _ message: String) {
    if findings.count < Self.limit { findings.append(Finding(reason: reason, message: message)) }
  }

  /// - Returns: the pods that the peer matches.
  private mutating func check(
    _ peer: Value, _ path: String, home: String, _ namespaces: () -> [AnyObjectView], _ pods: (String) -> [Value]
  ) -> [Value] {
    guard peer["ipBlock"].isNull else { return [] }
    var names = [home]
    if !peer["namespaceSelector"].isNull {
      let selector = Self.selector(peer["namespaceSelector"])
      names = namespaces().filter { selector.matches($0.labels) }.map(\.name)
      if names.isEmpty {
        note("NoPeerSelected", "\(path).namespaceSelector (\(selector)) matches no namespace")
        return []
      }
    }
    let selector = Self.selector(peer["podSelector"])
    let matches = names.flatMap(pods).filter { selector.matches($0["metadata"]["labels"]) }
    if matches.isEmpty, !selector.isEverything {
      note("NoPeerSelected", "\(path).podSelector (\(selector)) matches no pod")
    }
    return matches
  }

  private mutating func check(_ port: Value, _ path: String, receivers: [Value]) {
    let transport = port["protocol"].string ?? "TCP"
    let isThere = receivers.contains { pod in
      (PodView(pod).containers + PodView(pod).initContainers).flatMap { $0["ports"].elements }.contains {
        $0["name"] == port["port"] && ($0["protocol"].string ?? "TCP") == transport
      }
    }
    if isThere || receivers.isEmpty { return }
    note(
      "PortNotFound", "\(path) allows nothing: no pod that it applies to has a \(transport) port named \(port["port"])")
  }
}
