import KubeAPI
import Testing

@testable import Doctor

@Suite struct RedirectCheckTests {
  private func reasons(
    _ annotations: Value, hasTLS: Bool = true, certified: Set<String> = ["*.test"], lacksHTTPS: Bool = false
  ) -> [String?] {
    let rule: Value = ["host": "a.test", "http": ["paths": [["path": "/"]]]]
    var object: Value = [
      "metadata": ["annotations": annotations], "spec": ["ingressClassName": "nginx", "rules": [rule]],
    ]
    if hasTLS { object["spec"]["tls"] = [["hosts": ["a.test"]]] }
    return UpgradeSurvey.redirects(of: [object], certified: certified, lacksHTTPS: lacksHTTPS).map(\.reason)
  }

  @Test func `a new redirect holds up the upgrade only where HTTPS doesn't work`() {
    #expect(reasons([:]) == ["RedirectsToHTTPS"])
    #expect(reasons([:], lacksHTTPS: true) == ["RedirectWithoutHTTPS"])
    let onlyTLS: Value = ["traefik.ingress.kubernetes.io/router.tls": "true"]
    #expect(reasons(onlyTLS, hasTLS: false, certified: []) == ["RedirectWithoutHTTPS"])
  }

  @Test func `an Ingress that behaves as before isn't named`() {
    #expect(reasons([:], hasTLS: false).isEmpty)
    for value: Value in ["true", "false"] {
      #expect(reasons(["nginx.ingress.kubernetes.io/ssl-redirect": value], certified: []).isEmpty)
    }
  }
}
