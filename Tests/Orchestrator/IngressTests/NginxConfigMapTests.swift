import IngressRules
import KubeAPI
import Testing

@Suite struct NginxConfigMapTests {
  private static let allowList: String = NginxConfigMap.prefix + "whitelist-source-range"
  private static let manifest: Value = ["metadata": ["name": "web"], "spec": ["ingressClassName": "nginx"]]

  private func configMap(_ data: Value, in namespace: Value = "ingress-nginx") -> Value {
    ["metadata": ["namespace": namespace, "name": "ingress-nginx-controller"], "data": data]
  }

  private func allowing(_ range: Value, in namespace: Value = "ingress-nginx") -> Value {
    configMap(["whitelist-source-range": range], in: namespace)
  }

  /// Lets the Ingress follow the ConfigMaps, and returns its copy of the allow list.
  private func follow(_ configMaps: [Value], _ ingress: inout Value) -> String? {
    NginxConfigMap.follow({ configMaps }, in: &ingress, among: [])
    return AnyObjectView(ingress).annotations[Self.allowList].string
  }

  @Test func `a copy follows its ConfigMap, and outlives it`() {
    var ingress: Value = Self.manifest
    #expect(follow([allowing("10.0.0.0/8", in: "shop")], &ingress) == nil)
    #expect(follow([allowing("10.0.0.0/8")], &ingress) == "10.0.0.0/8")
    #expect(follow([allowing("10.1.0.0/16")], &ingress) == "10.1.0.0/16")
    #expect(follow([], &ingress) == "10.1.0.0/16")
    #expect(follow([allowing("0.0.0.0/0", in: "kube-system")], &ingress) == "10.1.0.0/16")
    #expect(follow([configMap([:])], &ingress) == nil)
  }

  @Test func `deleting one of two ConfigMaps opens nothing`() {
    var ingress: Value = Self.manifest
    let open: Value = configMap([:], in: "kube-system")
    #expect(follow([allowing("10.0.0.0/8"), open], &ingress) == "10.0.0.0/8")
    #expect(follow([open], &ingress) == "10.0.0.0/8")
  }

  @Test func `an Ingress can't read another ConfigMap through its copy`() {
    var ingress: Value = Self.manifest
    ingress["metadata"]["annotations"][NginxConfigMap.sourcesAnnotation] = "shop/private"
    var other: Value = allowing("10.0.0.0/8", in: "shop")
    other["metadata"]["name"] = "private"
    #expect(follow([other], &ingress) == nil)
  }

  @Test func `a full update keeps the copy, and an edit can remove it`() {
    var old: Value = Self.manifest
    #expect(follow([allowing("10.0.0.0/8")], &old) != nil)
    var replaced: Value = Self.manifest
    NginxConfigMap.keepCopy(of: old, in: &replaced)
    #expect(replaced == old)
    replaced["metadata"]["annotations"].remove(Self.allowList)
    NginxConfigMap.keepCopy(of: old, in: &replaced)
    #expect(NginxConfigMap.copy(in: replaced).isEmpty)
  }

  @Test func `HSTS, TLS 1.3 and a body limit apply only if the ConfigMap asks`() {
    func rules(_ data: Value) -> NginxAnnotations {
      var ingress: Value = Self.manifest
      NginxConfigMap([configMap(data)]).annotate(&ingress)
      return NginxAnnotations(IngressView(ingress))
    }
    let lax: NginxAnnotations = rules(["ssl-protocols": "TLSv1.2 TLSv1.3"])
    #expect(lax.hsts == nil && !lax.needsTLS13 && lax.bodyBytes == nil)
    let strict: NginxAnnotations = rules(["hsts": "true", "ssl-protocols": "TLSv1.3", "proxy-body-size": "2k"])
    #expect(strict.hsts == "max-age=31536000; includeSubDomains")
    #expect(strict.needsTLS13 && strict.bodyBytes == 2_048)
    #expect(rules(["hsts-max-age": "60", "hsts-include-subdomains": "false"]).hsts == "max-age=60")
    #expect(rules(["hsts": "false", "hsts-max-age": "60"]).hsts == nil)
  }
}
