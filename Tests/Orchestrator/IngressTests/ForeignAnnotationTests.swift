import IngressRules
import KubeAPI
import Testing

@Suite struct ForeignAnnotationTests {
  private static let protections: String = """
    nginx.ingress.kubernetes.io/auth-type basic
    nginx.ingress.kubernetes.io/auth-url https://login.test
    nginx.ingress.kubernetes.io/auth-tls-secret shop/ca
    nginx.ingress.kubernetes.io/whitelist-source-range 10.0.0.0/8
    nginx.ingress.kubernetes.io/denylist-source-range 0.0.0.0/0
    nginx.ingress.kubernetes.io/enable-modsecurity true
    nginx.ingress.kubernetes.io/enable-owasp-core-rules true
    nginx.ingress.kubernetes.io/configuration-snippet add_header A b; deny all;
    nginx.ingress.kubernetes.io/configuration-snippet add_header A b"c; deny all;
    nginx.ingress.kubernetes.io/server-snippet location /admin { return 403; }
    nginx.org/basic-auth-secret users
    nginx.org/location-snippets allow 10.0.0.0/8;
    nginx.org/policies private
    nginx.com/jwt-key key
    appprotect.f5.com/app-protect-enable True
    traefik.ingress.kubernetes.io/router.middlewares shop-auth@kubernetescrd
    traefik.ingress.kubernetes.io/router.tls.options shop-mtls@kubernetescrd
    traefik.ingress.kubernetes.io/router.entrypoints intranet
    haproxy.org/allow-list 10.0.0.0/8
    haproxy.org/deny-list 10.0.0.0/8
    haproxy.org/blacklist 10.0.0.0/8
    haproxy.org/request-redirect b.test
    haproxy.com/client-ca shop/ca
    haproxy.org/backend-config-snippet http-request deny
    haproxy-ingress.github.io/oauth oauth2_proxy
    haproxy-ingress.github.io/allowlist-source-range 0.0.0.0/0,!192.0.2.0/24
    haproxy-ingress.github.io/config-backend http-request deny
    haproxy-ingress.github.io/waf modsecurity
    konghq.com/plugins key-auth
    konghq.com/methods GET
    projectcontour.io/auth-policy strict
    k8s.apisix.apache.org/auth-type keyAuth
    k8s.apisix.apache.org/blocklist-source-range 10.0.0.0/8
    k8s.apisix.apache.org/plugin-config-name guard
    k8s.apisix.apache.org/http-block-methods PUT
    alb.ingress.kubernetes.io/auth-type oidc
    alb.ingress.kubernetes.io/inbound-cidrs 10.0.0.0/8
    alb.ingress.kubernetes.io/security-groups sg-1
    alb.ingress.kubernetes.io/scheme internal
    alb.ingress.kubernetes.io/wafv2-acl-arn arn
    alb.ingress.kubernetes.io/mutual-authentication [{}]
    alb.ingress.kubernetes.io/conditions.web [{}]
    appgw.ingress.kubernetes.io/waf-policy-for-path /policy
    appgw.ingress.kubernetes.io/use-private-ip true
    cloud.google.com/backend-config {"default":"iap"}
    zalando.org/skipper-filter basicAuth("users")
    zalando.org/skipper-predicate ClientIP("10.0.0.0/8")
    zalando.org/aws-load-balancer-scheme internal
    ingress.pomerium.io/policy [{}]
    ingress.pomerium.io/allowed_domains ["a.test"]
    ingress.pomerium.io/allow_any_authenticated_user true
    ingress.kubernetes.io/auth-secret users
    ingress.kubernetes.io/whitelist-source-range 10.0.0.0/8
    """

  private static let harmless: String = """
    nginx.ingress.kubernetes.io/proxy-body-size 8m
    nginx.ingress.kubernetes.io/rewrite-target /
    nginx.ingress.kubernetes.io/ssl-redirect true
    nginx.ingress.kubernetes.io/cors-allow-origin https://a.test
    nginx.ingress.kubernetes.io/limit-whitelist 10.0.0.0/8
    nginx.ingress.kubernetes.io/enable-global-auth false
    nginx.ingress.kubernetes.io/auth-tls-verify-client off
    nginx.ingress.kubernetes.io/whitelist-source-range 0.0.0.0/0, ::/0
    nginx.ingress.kubernetes.io/configuration-snippet more_set_headers "Policy: a; b"; expires 1d;
    nginx.org/websocket-services web
    traefik.ingress.kubernetes.io/router.entrypoints web,websecure
    traefik.ingress.kubernetes.io/router.tls true
    haproxy.org/load-balance leastconn
    konghq.com/strip-path true
    projectcontour.io/response-timeout 5s
    alb.ingress.kubernetes.io/auth-type none
    alb.ingress.kubernetes.io/scheme internet-facing
    alb.ingress.kubernetes.io/ssl-policy ELBSecurityPolicy-2016-08
    ingress.pomerium.io/allow_public_unauthenticated_access true
    appgw.ingress.kubernetes.io/override-frontend-port 8080
    ingress.kubernetes.io/frame-deny true
    ingress.kubernetes.io/url-map k8s2-um
    """

  /// Each line's annotation key, and how `ForeignAnnotations` classifies the annotation.
  private func judge(_ lines: String) -> [(key: String, sorted: ForeignAnnotations)] {
    lines.split(separator: "\n").map { line in
      let parts = line.split(separator: " ", maxSplits: 1).map(String.init)
      return (parts[0], ForeignAnnotations([parts[0]: Value(parts[1])]))
    }
  }

  @Test func `what decides who gets in is a protection`() {
    for (key, sorted) in judge(Self.protections) { #expect(sorted.protections == [key]) }
  }

  @Test func `other annotations of controllers are only ignored`() {
    for (key, sorted) in judge(Self.harmless) { #expect(sorted.ignored == [key]) }
  }

  @Test func `annotations of other programs don't count`() {
    let sorted = ForeignAnnotations([
      "cert-manager.io/allow-direct-injection": "true", "notnginx.org/auth": "a", "auth": "a", "zalando.org/auth": "a",
    ])
    #expect(sorted.protections.isEmpty && sorted.ignored.isEmpty)
  }

  @Test func `a waiver covers what it lists, and the message names the rest`() {
    var annotations: Value = ["nginx.org/basic-auth-secret": "users", "haproxy.org/allow-list": "10.0.0.0/8"]
    annotations[ForeignAnnotations.waiver] = "a.test/b, nginx.org/basic-auth-secret"
    #expect(ForeignAnnotations(annotations).protections == ["haproxy.org/allow-list"])
    #expect(ForeignAnnotations(annotations).problem?.message.hasSuffix(": haproxy.org/allow-list") == true)
    annotations[ForeignAnnotations.waiver] = "true"
    #expect(ForeignAnnotations(annotations).protections.count == 2)
    annotations[ForeignAnnotations.waiver] = "*"
    #expect(ForeignAnnotations(annotations).problem == nil)
  }
}
