import KubeAPI
import Testing

@testable import Controllers

@Suite("Advice on network policies") struct NetworkPolicyAdviceTests {
  private func findings(_ spec: String) throws -> [String] {
    let policy: Value = ["metadata": ["namespace": "shop"], "spec": try Value(json: Array(spec.utf8))]
    let pod: Value = ["metadata": ["labels": ["app": "web"]], "spec": ["containers": [["ports": [["name": "http"]]]]]]
    let namespaces: [Value] = [["metadata": ["name": "shop"]], ["metadata": ["name": "kube-system"]]]
    return NetworkPolicyAdvice(policy, namespaces: namespaces) { $0 == "shop" ? [pod] : [] }.findings.map(\.message)
  }

  @Test func `what is there gets no advice, the name server and the Ingress included`() throws {
    let spec = """
      {"podSelector": {"matchLabels": {"app": "web"}}, "policyTypes": ["Ingress", "Egress"],
       "ingress": [{"from": [{"podSelector": {}}, {"ipBlock": {"cidr": "10.0.0.0/8"}}], "ports": [{"port": "http"}]},
                   {"from": [{"namespaceSelector": {}, "podSelector": {"matchLabels": {"k8s-app": "martlet-ingress"}}}]}],
       "egress": [{"to": [{"namespaceSelector": {}, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}}],
                   "ports": [{"port": "dns", "protocol": "UDP"}]}]}
      """
    #expect(try findings(spec).isEmpty)
  }

  @Test func `what isn't there is named by its field`() throws {
    let spec = """
      {"podSelector": {}, "policyTypes": ["Ingress"], "egress": [{}],
       "ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "wbe"}}},
                             {"namespaceSelector": {"matchLabels": {"team": "a"}}}],
                    "ports": [{"port": "http", "protocol": "UDP"}]}]}
      """
    #expect(
      try findings(spec) == [
        "spec.ingress[0].from[0].podSelector (app=wbe) matches no pod",
        "spec.ingress[0].from[1].namespaceSelector (team=a) matches no namespace",
        #"spec.ingress[0].ports[0] allows nothing: no pod that it applies to has a UDP port named "http""#,
        "spec.egress has no effect: policyTypes lacks Egress",
      ])
    #expect(
      try findings(#"{"podSelector": {"matchLabels": {"app": "db"}}}"#)
        == ["spec.podSelector (app=db) matches no pod of namespace shop"])
  }
}
