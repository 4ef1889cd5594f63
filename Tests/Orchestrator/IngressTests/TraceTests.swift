import Crypto
import Foundation
import IngressRules
import KubeAPI
import PKI
import SwiftASN1
import Testing
import X509

@testable import Reachability

/// Each test breaks one part of a working example shop. The browser tests compare the verdicts with real packets.
@Suite struct TraceTests {
  private static let fromIngress: String =
    #"{"from": [{"namespaceSelector": {}, "podSelector": {"matchLabels": {"k8s-app": "martlet-ingress"}}}]}"#
  private static let earlierRelease: Value = ["containerRuntimeVersion": "crun://1", "kubeProxyVersion": "v1.37.0"]

  private struct Shop {
    var objects: [ObjectRead.Resource: [Value]] = [:]
    var forbidden: ObjectRead.Resource?

    init() throws {
      try add(
        .ingresses, "shop",
        """
        {"spec": {"rules": [{"host": "shop.test", "http": {"paths": [{"path": "/", "pathType": "Prefix",
          "backend": {"service": {"name": "web", "port": {"number": 80}}}}]}}]},
         "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}
        """)
      try add(
        .services, "web",
        #"{"spec": {"clusterIP": "10.96.0.9", "selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": "http"}]}}"#
      )
      try add(
        .endpointslices, "web",
        """
        {"metadata": {"labels": {"kubernetes.io/service-name": "web"}}, "ports": [{"port": 8080}],
         "endpoints": [{"addresses": ["10.1.1.2"], "nodeName": "n1"}]}
        """)
      try add(.namespaces, "shop", #"{"metadata": {"labels": {"team": "sales"}}}"#)
      for (number, name) in [(1, "web"), (2, "client")] {
        try add(
          .pods, name,
          """
          {"metadata": {"labels": {"app": "\(name)"}},
           "spec": {"nodeName": "n\(number)",
                    "containers": [{"name": "main", "ports": [{"name": "http", "containerPort": 8080}]}]},
           "status": {"podIP": "10.1.\(number).2", "conditions": [{"type": "Ready", "status": "True"}]}}
          """)
        try add(
          .nodes, "n\(number)",
          """
          {"spec": {"podCIDR": "10.1.\(number).0/24", "podCIDRs": ["10.1.\(number).0/24"]},
           "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.\(number)"}]}}
          """)
      }
    }

    mutating func add(_ resource: ObjectRead.Resource, _ name: String, _ json: String) throws {
      var object = try Value(json: json)
      object["metadata"]["name"] = Value(name)
      object["metadata"]["namespace"] = "shop"
      objects[resource, default: []].append(object)
    }

    mutating func isolate(_ direction: String, allowing rules: String) throws {
      try add(
        .networkpolicies, "wall",
        #"{"spec": {"policyTypes": ["\#(direction)"], "\#(direction.lowercased())": [\#(rules)]}}"#)
    }

    /// The first object.
    subscript(resource: ObjectRead.Resource) -> Value {
      get { objects[resource]?[0] ?? .null }
      set { objects[resource]?[0] = newValue }
    }

    func trace(_ subject: Trace.Subject = .ingress, from client: String = "") async throws -> Trace {
      let name = subject == .ingress ? "shop" : "web"
      return try await Trace.follow(subject, name, in: "shop", from: client, now: Timestamp(secondsSinceEpoch: 0)) {
        read in
        if read.resource == forbidden { return nil }
        let selector = try LabelSelector(read.labelSelector)
        return (objects[read.resource] ?? []).map(AnyObjectView.init)
          .filter { $0.name == read.name ?? $0.name && selector.matches($0.labels) }.map(\.object)
      }
    }
  }

  private func expect(_ start: String, _ words: String, after change: (inout Shop) throws -> Void) async throws {
    var shop = try Shop()
    try change(&shop)
    let verdict = try await shop.trace().verdict
    #expect(verdict.name.hasPrefix(start) && verdict.text.contains(words), "\(start): \(verdict.name). \(verdict.text)")
  }

  private func survey(of shop: Shop, isIdle: Bool = false, isClosed: Bool = false) -> SiteSurvey {
    SiteSurvey(
      ingresses: shop.objects[.ingresses] ?? [], classes: IngressClasses(shop.objects[.ingressclasses] ?? []),
      now: Timestamp(secondsSinceEpoch: 0), isIdle: { _ in isIdle }, isClosed: { _, _ in isClosed },
      read: { read in
        (shop.objects[read.resource] ?? []).map(AnyObjectView.init).filter {
          $0.name == read.name ?? $0.name && (try? LabelSelector(read.labelSelector))?.matches($0.labels) == true
        }.map(\.object)
      })
  }

  /// What the cluster's verdict finds, of the Ingress and of the Service.
  private func survey(
    isIdle: Bool = false, isClosed: Bool = false, after change: (inout Shop) throws -> Void
  ) throws -> [String] {
    var shop = try Shop()
    try change(&shop)
    let survey: SiteSurvey = self.survey(of: shop, isIdle: isIdle, isClosed: isClosed)
    return [
      survey.finding(ofIngress: shop[.ingresses]),
      survey.finding(ofService: ServiceView(shop[.services]), needsEveryPort: true),
    ].map { finding in
      guard case .broken(let cause) = finding else { return "\(finding)" }
      return cause.split(separator: " ").prefix(2).joined(separator: " ")
    }
  }

  @Test func theVerdictNamesDeadSitesAndSparesIdleOnes() throws {
    func deselect(_ shop: inout Shop) {
      shop[.services]["spec"]["selector"] = ["app": "wbe"]
      shop[.endpointslices]["endpoints"] = []
    }
    #expect(try survey { _ in } == ["sound", "sound"])
    #expect(try survey(after: deselect) == ["No pod", "No pod"])
    #expect(try survey(isIdle: true, after: deselect) == ["sound", "sound"])
    #expect(try survey(isClosed: true) { _ in } == ["Nothing listens", "Nothing listens"])
    #expect(try survey { $0[.services]["spec"]["type"] = "LoadBalancer" } == ["sound", "The load"])
    let misnamed = try survey {
      $0[.services]["spec"]["ports"][0]["targetPort"] = "htpp"
      $0[.endpointslices]["ports"] = []
    }
    #expect(misnamed == ["The targetPort", "The targetPort"])
    let unready = try survey {
      $0[.pods]["status"]["conditions"] = []
      $0[.endpointslices]["endpoints"] = []
    }
    #expect(unready == ["sound", "sound"], "the pod's workload answers for it")
  }

  @Test func aBadCertificateDoesNotHideThePolicyThatCutsTheSiteOff() throws {
    var shop = try Shop()
    shop[.ingresses]["spec"]["tls"] = [["secretName": "tls"]]
    try shop.isolate("Ingress", allowing: "")
    let finding: String = "\(survey(of: shop).finding(ofIngress: shop[.ingresses]))"
    #expect(finding.contains("NetworkPolicy wall drops") && finding.contains("default certificate"), "\(finding)")
  }

  @Test func theVerdictLeavesAnIngressToAnotherControllerOnlyIfThereIsOne() throws {
    #expect(try survey { $0[.ingresses]["spec"]["ingressClassName"] = "traefik" }[0] == "foreign")
    let orphan = try survey {
      $0[.ingresses]["spec"]["ingressClassName"] = "traefik"
      $0[.ingresses]["status"] = .null
    }
    #expect(orphan[0] == "IngressClass \"traefik\"")
  }

  @Test func theFirstBrokenHopIsNamed() async throws {
    try await expect("No fault found", "No request was sent") { _ in }
    try await expect("Broken at Class", "\"nginx\" not found") {
      $0[.ingresses]["spec"]["ingressClassName"] = "nginx"
      $0[.ingresses]["status"] = .null
    }
    try await expect("Broken at Annotations", "503") {
      $0[.ingresses]["metadata"]["annotations"] = ["haproxy.org/auth-type": "basic-auth"]
    }
    try await expect("Broken at Rule", "shop/older has the same") {
      try $0.add(.ingresses, "older", $0[.ingresses].jsonString)
    }
    try await expect("No fault found", "No request") { try $0.add(.ingresses, "younger", $0[.ingresses].jsonString) }
    try await expect("Broken at Certificate", "\"tls\" not found") {
      $0[.ingresses]["spec"]["tls"] = [["secretName": "tls"]]
    }
    try await expect("Broken at Certificate", "No rule has the host shoop.test") {
      $0[.ingresses]["spec"]["tls"] = [["secretName": "tls", "hosts": ["shoop.test"]]]
    }
    try await expect("Check Certificate", "only for wiki.test") {
      try $0.add(.ingresses, "wiki", $0[.ingresses].jsonString.replacing("shop.test", with: "wiki.test"))
      $0[.ingresses]["spec"]["tls"] = [["secretName": "tls", "hosts": ["wiki.test"]]]
    }
    try await expect("Broken at Service port", "\"web\" not found") { $0.objects[.services] = [] }
    try await expect("Broken at Service port", "Its ports: 81/TCP") { $0[.services]["spec"]["ports"][0]["port"] = 81 }
    try await expect("Broken at Selector", "web, has app=web") { $0[.services]["spec"]["selector"]["app"] = "wbe" }
    try await expect("Broken at Readiness", "probe of container main (GET /ready on port 80)") {
      $0[.pods]["status"] = ["containerStatuses": [["name": "main", "ready": false]]]
      $0[.pods]["spec"]["containers"][0]["readinessProbe"] = ["httpGet": ["path": "/ready", "port": 80]]
    }
    try await expect("Broken at Target port", "8080/TCP (http)") {
      $0[.services]["spec"]["ports"][0]["targetPort"] = "www"
    }
    try await expect("Check Target port", "only 8080") { $0[.services]["spec"]["ports"][0]["targetPort"] = 80 }
    try await expect("Broken at Endpoints", "ready address") { $0.objects[.endpointslices] = [] }
    try await expect("Broken at Network policy", "wall drops requests from node n1, n2 to port 8080/TCP") {
      try $0.isolate("Ingress", allowing: "")
    }
  }

  @Test(
    "A rule's verdicts for the Ingress, for the client pod, and for any client",
    arguments: [
      ("{}", "ok ok ok"),
      (#"{"ports": [{"port": 80}]}"#, "broken broken broken"),
      (#"{"ports": [{"port": 8080, "protocol": "UDP"}]}"#, "broken broken broken"),
      (#"{"ports": [{"port": "http"}]}"#, "ok ok ok"),
      (#"{"ports": [{"port": 8000, "endPort": 8080}]}"#, "ok ok ok"),
      (#"{"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}"#, "broken ok warning"),
      (#"{"from": [{"podSelector": {"matchLabels": {"app": "other"}}}]}"#, "broken broken warning"),
      (#"{"from": [{"namespaceSelector": {"matchLabels": {"team": "sales"}}}]}"#, "broken ok warning"),
      (#"{"from": [{"namespaceSelector": {"matchLabels": {"team": "other"}}}]}"#, "broken broken warning"),
      (#"{"from": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]}"#, "ok broken warning"),
      (#"{"from": [{"ipBlock": {"cidr": "192.0.2.0/24", "except": ["192.0.2.2/32"]}}]}"#, "broken broken warning"),
      (#"{"from": [{"ipBlock": {"cidr": "10.1.0.0/16"}}]}"#, "ok ok warning"),
      (#"{"from": [{"ipBlock": {"cidr": "192.0.2.2/32"}}]}"#, "broken broken warning"),
      (#"{"from": [{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["192.0.2.0/24"]}}]}"#, "broken ok warning"),
      (Self.fromIngress, "ok broken warning"),
    ])
  func policies(rule: String, states: String) async throws {
    var shop = try Shop()
    try shop.isolate("Ingress", allowing: rule)
    let traces = try await [shop.trace(), shop.trace(.service, from: "client"), shop.trace(.service)]
    #expect(traces.map(\.verdict.state.rawValue).joined(separator: " ") == states)
  }

  @Test(arguments: [
    (true, "192.0.2.0/24", "ok"), (true, "10.1.2.0/32", "warning"), (true, "10.1.2.1/32", "broken"),
    (false, "192.0.2.0/24", "warning"), (false, "0.0.0.0/0", "ok"),
  ])
  func `a network add-on picks the nodes' source address`(isFlannel: Bool, block: String, state: String) async throws {
    var shop = try Shop()
    var annotations: Value = ["martlet.io/cluster-dns": "10.96.0.0"]
    if isFlannel { annotations["flannel.alpha.coreos.com/backend-type"] = "vxlan" }
    shop.objects[.nodes]?[1]["metadata"]["annotations"] = annotations
    try shop.isolate("Ingress", allowing: #"{"from": [{"ipBlock": {"cidr": "\#(block)"}}]}, "# + Self.fromIngress)
    #expect(try await shop.trace().verdict.state.rawValue == state)
  }

  @Test func `the verdict names a site whose only node a policy refuses`() throws {
    func finding(allowing rule: String, enforcer: Value = .null) throws -> String {
      try survey {
        $0.objects[.nodes]?.removeLast()
        $0[.nodes]["metadata"]["annotations"] = [NodeView.policyEnforcerKey: enforcer]
        try $0.isolate("Ingress", allowing: rule)
      }[0]
    }
    #expect(try finding(allowing: "") == "NetworkPolicy wall")
    #expect(try finding(allowing: Self.fromIngress) == "sound")
    #expect(try finding(allowing: "", enforcer: "none") == "sound")
    #expect(try finding(allowing: "", enforcer: "plugin") == "sound")
  }

  @Test func `a selector admits other nodes' Ingress only once all nodes are upgraded`() async throws {
    try await expect("Broken at Network policy", "from node n2 to port 8080/TCP") {
      $0.objects[.nodes]?[1]["status"]["nodeInfo"] = Self.earlierRelease
      try $0.isolate("Ingress", allowing: Self.fromIngress)
    }
  }

  @Test(arguments: [
    ("", true), (#"{"from": [{"ipBlock": {"cidr": "192.0.2.2/32"}}]}"#, true), (Self.fromIngress, false),
    (#"{"from": [{"ipBlock": {"cidr": "192.0.2.1/32"}}]}"#, false),
  ])
  func `an upgrade cuts off a site that only its own node served`(rule: String, isCutOff: Bool) throws {
    var shop = try Shop()
    try shop.isolate("Ingress", allowing: rule)
    shop[.nodes]["metadata"]["namespace"] = .null
    #expect(IngressCutOffs(shop.objects).cause(for: IngressView(shop[.ingresses])) == nil, "it is upgraded already")
    shop[.nodes]["status"]["nodeInfo"] = Self.earlierRelease
    #expect((IngressCutOffs(shop.objects).cause(for: IngressView(shop[.ingresses])) != nil) == isCutOff)
  }

  @Test(arguments: [
    (#"{"to": [{"podSelector": {}}]}"#, "Broken at DNS"),
    (#"{"ports": [{"port": 53, "protocol": "UDP"}]}"#, "Broken at Egress policy (port 80/TCP)"),
    (#"{"to": [{"namespaceSelector": {}}]}"#, "No fault found"),
  ])
  func egress(rule: String, verdict: String) async throws {
    var shop = try Shop()
    try shop.isolate("Egress", allowing: rule)
    #expect(try await shop.trace(.service, from: "shop/client").verdict.name == verdict)
  }

  @Test(arguments: [
    ("plugin", "", false, true), ("calico", "", false, true), ("own", "", false, false), ("plugin", "", true, false),
    ("plugin", #", {"ipBlock": {"cidr": "10.96.0.0/32"}}"#, false, false),
  ])
  func `a plug-in's policies don't take the built-in DNS for a pod`(
    enforcer: String, block: String, hasCoreDNS: Bool, isBroken: Bool
  ) async throws {
    var shop = try Shop()
    shop.objects[.pods]?[1]["spec"]["dnsPolicy"] = "ClusterFirst"
    shop.objects[.nodes]?[1]["metadata"]["annotations"] = ["martlet.io/cluster-dns": "10.96.0.0"]
    if enforcer == "plugin" {
      shop.objects[.nodes]?[1]["metadata"]["annotations"][NodeView.policyEnforcerKey] = "plugin"
    }
    if enforcer == "calico" { shop.objects[.nodes]?[1]["status"]["conditions"] = [["reason": "CalicoIsUp"]] }
    if hasCoreDNS {
      shop.objects[.services]?.append([
        "metadata": ["name": "kube-dns", "namespace": "kube-system"], "spec": ["selector": ["k8s-app": "kube-dns"]],
      ])
    }
    try shop.isolate("Egress", allowing: #"{"to": [{"namespaceSelector": {}}\#(block)]}"#)
    let verdict = try await shop.trace(.service, from: "shop/client").verdict
    #expect(verdict.name == (isBroken ? "Broken at DNS" : "No fault found"))
    #expect(verdict.text.contains("10.96.0.0/32 with an ipBlock") == isBroken)
  }

  @Test(arguments: [ObjectRead.Resource.ingressclasses, .services, .pods, .endpointslices, .networkpolicies])
  func aForbiddenHopIsUnknown(resource: ObjectRead.Resource) async throws {
    try await expect("No fault found up to", " \(resource)") { $0.forbidden = resource }
  }

  @Test(arguments: [
    (-9e5, "shop.test", "expired at"), (9e5, "shop.test", "not valid before"), (0, "a.test", "not for"),
  ])
  func certificates(issued: Double, host: String, words: String) async throws {
    let start = Date(timeIntervalSince1970: issued)
    let (leaf, key) = try CertificateAuthority(commonName: "ca", now: start, validity: 3_600)
      .issue(.init(commonName: host, hosts: [host], isServer: true), now: start, validity: 3_600)
    let texts = [try leaf.serializeAsPEM().pemString, key.pemRepresentation].map { Base64.encode($0.utf8) }
    try await expect("Broken at Certificate", words) {
      $0[.ingresses]["spec"]["tls"] = [["secretName": "tls", "hosts": ["shop.test"]]]
      try $0.add(.secrets, "tls", #"{"data": {"tls.crt": "\#(texts[0])", "tls.key": "\#(texts[1])"}}"#)
    }
  }

  @Test func `the holder of a host or a port is named`() async throws {
    try await expect("Broken at Host", "namespace wiki serves shop.test/") {
      try $0.add(.ingresses, "younger", $0[.ingresses].jsonString)
      $0.objects[.ingresses]?[1]["metadata"]["namespace"] = "wiki"
      try $0.add(.ingressclasses, "martlet", #"{"spec": {"controller": "martlet.io/ingress"}}"#)
      $0[.ingressclasses]["metadata"]["annotations"] = [
        "martlet.io/ingress-owners": "shop.test wiki prefix", "ingressclass.kubernetes.io/is-default-class": "true",
      ]
    }
    var shop = try Shop()
    for type: Value in ["NodeLoadBalancer", "ExternalIPs"] {
      shop[.services]["status"]["conditions"] = [["type": type, "status": "False", "message": "port 80/TCP is in use"]]
      let verdict = try await shop.trace(.service).verdict
      #expect(verdict.name == "Broken at Address" && verdict.text.contains("port 80/TCP is in use"))
    }
  }

  @Test(arguments: [false, true])
  func `source ranges don't cover a node port`(hasNodePort: Bool) async throws {
    var shop = try Shop()
    shop[.services]["spec"]["type"] = "LoadBalancer"
    shop[.services]["spec"]["loadBalancerSourceRanges"] = ["192.0.2.0/24"]
    shop[.services]["status"]["loadBalancer"]["ingress"] = [["ip": "192.0.2.1"]]
    if hasNodePort { shop[.services]["spec"]["ports"][0]["nodePort"] = 30_873 }
    let texts: [String] = try await shop.trace(.service).routes.flatMap(\.hops).map(\.text)
    let ending: String = hasNodePort ? ", but a node port admits everyone." : "."
    #expect(texts.contains { $0.hasPrefix("The load balancer admits only 192.0.2.0/24" + ending) })
  }

  @Test func limitsAreReported() async throws {
    try await expect("No fault found up to Network policy", "more than 1000") {
      $0.objects[.networkpolicies] = Array(repeating: [:], count: 1_001)
    }
    try await expect("No fault found up to Limit", "at most 100") {
      $0[.ingresses]["spec"]["rules"] = .array(Array(repeating: $0[.ingresses]["spec"]["rules"][0], count: 101))
    }
  }

  @Test(arguments: [("a/b/c", 400), ("../web", 400), ("shop/", 400), ("absent", 404)])
  func badClients(client: String, code: Int) async throws {
    let error = await #expect(throws: StatusError.self) { try await Shop().trace(.service, from: client) }
    #expect(error?.code == code)
  }
}
