import KubeAPI
import KubeYAML
import Testing

@testable import PastObjects

@Suite struct KubeadmAdoptionTests {
  /// - Parameter objects: YAML, by keys such as `ingress/shop/web`.
  private func adopt(_ objects: [String: String]) throws -> KubeadmAdoption {
    try KubeadmAdoption { prefix in
      try objects.filter { $0.key.hasPrefix(prefix) }.sorted { $0.key < $1.key }.map { key, text in
        var object: Value = try YAML.document(in: Array(text.utf8))
        let path: [String] = key.dropFirst(prefix.count).split(separator: "/").map(String.init)
        object["metadata"]["name"] = Value(path[path.count - 1])
        if path.count == 2 { object["metadata"]["namespace"] = Value(path[0]) }
        return PastObject(key: key, object: object)
      }
    }
  }

  private func annotations(_ adoption: KubeadmAdoption) -> [String: Value] {
    Dictionary(uniqueKeysWithValues: adoption.changed.map { ($0.key, $0.object["metadata"]["annotations"]) })
  }

  @Test func `load balancers stay pending, and Ingresses without a class stay unserved`() throws {
    let adoption: KubeadmAdoption = try adopt([
      "services/specs/shop/db": "spec: {type: LoadBalancer}", "services/specs/shop/web": "spec: {type: NodePort}",
      "services/specs/shop/own": "spec: {type: LoadBalancer, loadBalancerClass: a.test/b}", "ingress/shop/web": "{}",
    ])
    #expect(annotations(adoption) == ["services/specs/shop/db": ["martlet.io/keep-pending": "true"]])
    #expect(adoption.created.map(\.key) == ["/registry/ingressclasses/martlet"])
    #expect(adoption.created.allSatisfy { $0.object["metadata"]["annotations"].isNull })
    #expect(try adopt([:]).created.isEmpty)
  }

  @Test func `an Ingress gets the protections of its own controller`() throws {
    let adoption: KubeadmAdoption = try adopt([
      "deployments/edge/inner": """
      spec: {template: {spec: {containers: [{args: [/nginx-ingress-controller, '--configmap=$(POD_NAMESPACE)/inner',
        --ingress-class=inner, --controller-class, a.test/inner]}]}}}
      """,
      "configmaps/edge/inner": "data: {whitelist-source-range: 10.0.0.0/8, enable-modsecurity: 'false', hsts: 'true'}",
      "configmaps/edge/ingress-nginx-controller": "data: {global-auth-url: 'http://a.test'}",
      "ingressclasses/office": "spec: {controller: a.test/inner}",
      "ingress/shop/admin": "spec: {ingressClassName: office}", "ingress/shop/web": "spec: {ingressClassName: nginx}",
      "ingress/shop/other": "spec: {ingressClassName: traefik}",
    ])
    #expect(
      annotations(adoption) == [
        "ingress/shop/admin": [
          "martlet.io/nginx-configmaps": "edge/inner", "nginx-defaults.martlet.io/whitelist-source-range": "10.0.0.0/8",
          "nginx-defaults.martlet.io/strict-transport-security": "max-age=31536000; includeSubDomains",
        ],
        "ingress/shop/web": [
          "martlet.io/nginx-configmaps": "edge/ingress-nginx-controller",
          "nginx-defaults.martlet.io/global-auth-url": "http://a.test",
        ],
      ])
    #expect(adoption.notes.last?.hasSuffix("answers 503 if you give them to its controller: shop/web.") == true)
  }
}
