import KubeAPI
import Primitives
import Testing

@testable import NodeAgent

@Suite("Rules that precede a pod's start") struct PodNetworkRuleTests {
  private func policy(app: String?, _ types: Value) -> Value {
    ["spec": ["podSelector": app.map { ["matchLabels": ["app": Value($0)]] } ?? [:], "policyTypes": types]]
  }

  @Test func `only a pod that a policy selects needs receipts, one for each address`() {
    let pod: AnyObjectView = AnyObjectView(["metadata": ["namespace": "shop", "name": "db", "labels": ["app": "db"]]])
    let addresses: [IPAddress] = ["10.244.1.2", "fd00::2"].compactMap { IPAddress($0) }
    func receipts(_ policies: Value...) -> Int { PolicyGate.receipts(for: pod, at: addresses, under: policies).count }
    #expect(receipts() == 0)
    #expect(receipts(policy(app: "web", ["Ingress", "Egress"])) == 0)
    #expect(receipts(policy(app: "web", ["Ingress"]), policy(app: "db", ["Egress"])) == 2)
    #expect(receipts(policy(app: nil, ["Ingress"])) == 2)
  }

  @Test func `the Ingress gets its own source once no node runs an earlier release`() throws {
    func node(_ number: Int, runtime: String = "crun://1.8", release: String) -> NodeView {
      let info: Value = ["containerRuntimeVersion": Value(runtime), "kubeProxyVersion": Value(release)]
      return NodeView(["spec": ["podCIDR": Value("10.244.\(number).0/24")], "status": ["nodeInfo": info]])
    }
    let rules: SourceRules = SourceRules(
      bridge: "martlet0", blocks: [try #require(CIDR("10.244.1.0/24"))], services: [])
    let own: NodeView = node(1, release: "v1.37.0" + NodeView.releaseSuffix)
    let translation: String = "ip daddr { 10.244.1.0/24, 10.244.2.0/24 } snat to 10.244.1.255"
    #expect(!rules.ingressSource(among: [own, node(2, release: "v1.37.0")]).contains("snat"))
    #expect(rules.ingressSource(among: [own, node(2, release: "v1.37.0+martlet.0.6")]).contains(translation))
    #expect(rules.ingressSource(among: [own, node(2, runtime: "containerd://2", release: "")]).contains(translation))
  }
}
