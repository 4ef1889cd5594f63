import KubeAPI
import Testing

@testable import Doctor

@Suite struct NginxCheckTests {
  private func reasons(_ data: Value, _ annotations: Value = [:]) -> [String?] {
    let ingress: Value = ["metadata": ["annotations": annotations], "spec": ["ingressClassName": "nginx"]]
    let map: Value = ["metadata": ["namespace": "ingress-nginx", "name": "ingress-nginx-controller"], "data": data]
    return UpgradeSurvey.nginxRestrictions(of: ingress, from: [map], among: []).map(\.reason)
  }

  @Test func `only what may refuse a request holds up the upgrade`() {
    let office: Value = ["whitelist-source-range": "10.0.0.0/8"]
    #expect(reasons(office) == ["SiteInheritsRestrictions"])
    #expect(reasons(["global-auth-url": "http://a.test"]) == ["SiteInheritsRestrictions"])
    #expect(reasons([:], ["nginx.ingress.kubernetes.io/limit-rps": "5"]) == ["SiteGetsRateLimit"])
    #expect(reasons(office, ["nginx.ingress.kubernetes.io/whitelist-source-range": "10.1.0.0/16"]).isEmpty)
    #expect(
      reasons(office, ["martlet.io/ignore-annotations": "nginx-defaults.martlet.io/whitelist-source-range"]).isEmpty)
    #expect(reasons(["hsts": "true", "ssl-redirect": "false", "server-snippet": "gzip on;"]).isEmpty)
  }
}
