import IngressRules
import KubeAPI
import KubeClient
import Machines
import Reachability

extension UpgradeSurvey {
  /// Names the sites that a network policy will cut off, because the Ingress on a pod's own node no longer passes it.
  func sitesBehindPolicies() async throws -> [Finding] {
    let ingresses: [IngressView] = try await servedIngresses().ingresses
    if ingresses.isEmpty { return [] }
    let nodes: [Value] = try await list(.nodes)
    let notices: [Finding] = Self.sourceNotice(nodes: nodes.map(NodeView.init)).map { [$0] } ?? []
    let policies: [Value] = try await list(.networkPolicies)
    let isUnenforced: Bool = commandLines(of: "proxy").contains { words in
      UpOptions.value(of: "--network-policy", in: words) == "false"
    }
    if policies.isEmpty || isUnenforced { return notices }
    let cutOffs: IngressCutOffs = IngressCutOffs([
      .networkpolicies: policies, .nodes: nodes, .services: try await list(.services),
      .namespaces: try await list(.namespaces), .pods: try await readablePods(),
    ])
    let failures: [Finding] = ingresses.compactMap { ingress in
      guard let cause: String = cutOffs.cause(for: ingress) else { return nil }
      let hosts: String = Set(ingress.hosts).subtracting([""]).sorted().joined(separator: ", ")
      return .failure(
        "PolicyCutsOffSite",
        "the Ingress \(ingress.key)\(hosts.isEmpty ? "" : " (\(hosts))") will be cut off, because network policies "
          + "will also apply to the Ingress controller of a pod's own node: \(cause)",
        remedy: "add a rule to the policy that admits the Ingress; an ipBlock with the nodes' addresses works in "
          + "both releases")
    }
    return failures + notices
  }

  /// No check can see which proxies an application trusts. On a single node the source is in the pod range already.
  private static func sourceNotice(nodes: [NodeView]) -> Finding? {
    guard nodes.count > 1, nodes.contains(where: { !BuiltInIngress.sources(on: $0).isEmpty }) else { return nil }
    return .warning(
      "IngressSourceChanges", "once all nodes are upgraded, the Ingress will reach pods from the pod range",
      remedy: "if an application lists the nodes' addresses as its trusted proxies, add the pod range there")
  }

  /// A worker may read only its own nodes' pods, which are all that its upgrade affects.
  private func readablePods() async throws -> [Value] {
    if isServer { return try await list(.pods) }
    var pods: [Value] = []
    for name in nodeNames {
      let selector: String = FieldSelector.text("spec.nodeName", is: name)
      pods += try await api.list(.pods, fieldSelector: selector, resourceVersion: "0")["items"].elements
    }
    return pods
  }

  /// The Ingresses that Martlet serves, and all IngressClasses.
  func servedIngresses() async throws -> (ingresses: [IngressView], classes: [Value]) {
    let classes: [Value] = try await list(Self.networking("IngressClass", "ingressclasses"))
    let all: [IngressView] = try await list(Self.networking("Ingress", "ingresses")).map(IngressView.init)
    return (all.filter(IngressClasses(classes).serves), classes)
  }

  private static func networking(_ kind: String, _ plural: String) -> ResourceType {
    ResourceType(
      GroupVersionKind(group: "networking.k8s.io", version: "v1", kind: kind), plural: plural,
      isNamespaced: kind == "Ingress")
  }
}
