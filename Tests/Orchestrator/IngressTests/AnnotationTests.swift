import IngressRules
import KubeAPI
import KubeClient
import NIOCore
import Primitives
import Testing

@testable import Ingress
@testable import ReverseProxy

/// An Ingress for a.test with one path, whose Service has its name.
private func site(
  _ name: String, _ path: String = "/", _ values: [String: String] = [:], hasTLS: Bool = false, type: Value = "Prefix"
) -> IngressView {
  let backend: Value = ["service": ["name": Value(name), "port": ["number": 80]]]
  let rule: Value = [
    "host": "a.test", "http": ["paths": [["pathType": type, "path": Value(path), "backend": backend]]],
  ]
  var object: Value = ["metadata": ["name": Value(name), "namespace": "shop"], "spec": ["rules": [rule]]]
  for (key, value) in values { object["metadata"]["annotations"]["nginx.ingress.kubernetes.io/" + key] = Value(value) }
  if hasTLS { object["spec"]["tls"] = [["hosts": ["a.test"]]] }
  return IngressView(object)
}

/// A site with TLS and a class, and with annotations whose keys are given in full.
private func site(ofClass name: String = "martlet", _ annotations: [String: String], hasTLS: Bool = true) -> IngressView
{
  var object: Value = site("web", hasTLS: hasTLS).object
  object["spec"]["ingressClassName"] = Value(name)
  for (key, value) in annotations { object["metadata"]["annotations"][key] = Value(value) }
  return IngressView(object)
}

/// Routes a request. Returns the Service and the target forwarded to it, or the proxy's own status and `Location`.
/// Proxies in 192.0.2.0/24 are trusted.
private func answer(_ sites: [IngressView], _ target: String, from client: String = "192.0.2.1") throws -> String {
  var (plan, routes, head) = (RoutePlan(), Routes(), MessageHead())
  for site in sites { plan.update(ObjectKey(site.object), to: site) }
  routes.apply(plan.takeChange(service: { _ in nil }, slices: { _ in [] }))
  let proxies = [try #require(CIDR("192.0.2.0/24"))]
  return try Array("GET \(target) HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-For: \(client)\r\n\r\n".utf8).withUnsafeBytes
  {
    do {
      _ = try head.parseRequest($0)
      let origin = Origin(client: proxies[0][1], local: nil, port: 80, isSecure: false).stated(
        in: head, proxies: proxies)
      let path = try RequestPath.normalize(head.target).path
      guard let found = try routes.router.destination(host: Bytes(text: "a.test"), path: path, of: head.target) else {
        return "404"
      }
      if found.service.name == RoutePlan.closed, found.policy?.filter == nil { return "503" }
      var request = ForwardedRequest(head, target: head.target, hasBody: false, from: origin)
      let verdict = found.policy?.filter?(InspectedRequest(request, received: head, from: origin)) ?? Verdict()
      if let refusal = verdict.refusal {
        return (["\(refusal.rawValue)"] + verdict.responseFields.map(\.value)).joined(separator: " ")
      }
      if verdict.deferred != nil { return "asks" }
      try request.edit(as: verdict)
      let forwarded: String = InspectedRequest(request, received: head, from: origin).target
      return "\(found.service.name.dropFirst(5).dropLast(3)) \(forwarded)"
    } catch let refusal as Refusal {
      return "\(refusal.rawValue)"
    }
  }
}

@Suite struct IngressAnnotationTests {
  @Test(arguments: [
    ["/app(/|$)(.*)", "/$2", "/app", "web /"], ["/app(/|$)(.*)", "/$2", "/APP/a/?b", "web /a/?b"],
    ["/app(/|$)(.*)", "/$2", "/apps", "404"],
    ["/app/(.*)$", "/$1", "/%61pp//a%2Fb%252F%0a%3F", "web /a%2Fb%252F%0a%3F"],
    ["/", "/", "/a/b", "web /a/b"], ["/app", "/", "/app/b", "web /"], ["/app(.*)", "$1", "/app", "web /"],
    ["/u/(.+)", "/find?u=$1", "/u/a&b?c", "web /find?u=a%26b&c"], ["/u/(.+)", "/${1}x?", "/u/a?c", "web /ax"],
    ["/s(.*)", "/files/$1", "/s../key", "400"], ["/s(.*)", "/files/$1", "/s%2e./key", "400"],
    ["/old/(.*)", "https://b.test/$1", "/old/a?b", "302 https://b.test/a?b"],
    ["/(?:(a)x|a(b+?))(b*)", "/$1-$2-$3-$4", "/abbb", "web /-b-bb-"], ["/é/([^a])", "/$1", "/%C3%A9/b", "web /b"],
    ["/([^a])", "/$1", "/A", "404"], ["/(a*)*b", "/$1", "/aab", "web /aa"],
  ])
  func `a path, its rewrite-target, a request, and the outcome`(row: [String]) throws {
    #expect(try answer([site("web", row[0], ["rewrite-target": row[1]])], row[2]) == row[3])
  }

  @Test func `one Ingress enables patterns for its host, and the longest comes first`() throws {
    let plain = [site("bar", "/foo/bar"), site("three", "/foo/[a-z]{3}$")]
    let all = plain + [site("rest", "/.*", ["use-regex": "true"])]
    #expect(try ["/foo/bar", "/FOO/bar/x"].map { try answer(plain, $0) } == ["bar /foo/bar", "404"])
    #expect(
      try ["/foo/bar", "/FOO/bar/x", "/x"].map { try answer(all, $0) } == [
        "three /foo/bar", "bar /FOO/bar/x", "rest /x",
      ])
    #expect(try answer(all + [site("bad", "/a(?!b)", ["use-regex": "true"])], "/A") == "503")
  }

  @Test func `where ingress-nginx and Kubernetes read paths differently, the stricter rule gets the request`() throws {
    let (office, regex) = (["allowlist-source-range": "10.0.0.0/8"], ["use-regex": "true"])
    let both = office.merging(regex) { first, _ in first }
    let refused = try [
      answer([site("admin", "/admin", both), site("open", "/?(.*)", regex)], "/admin/users"),
      answer([site("admin", "/admin", both, type: "Exact"), site("open")], "/admin/users"),
      answer([site("admin", "/admin", office), site("open", "/", regex)], "/admin.php"),
      answer([site("admin", "/", office), site("open", "/pub", type: "ImplementationSpecific")], "/publish"),
      // ingress-nginx would serve these two.
      answer([site("admin", "/", office), site("open", "/pub", regex, type: "Exact")], "/publish"),
      answer([site("admin", "/admin", office, type: "ImplementationSpecific"), site("open")], "/admin.php"),
    ]
    #expect(refused == Array(repeating: "403", count: 6))
    let glob = site("web", "/a/*", ["proxy-body-size": "1m"], type: "ImplementationSpecific")
    #expect(try answer([glob], "/a/b%2Fc") == "web /a/b%2Fc")
    let challenge = site("acme", "/.well-known/acme-challenge/a", ["whitelist-source-range": "0.0.0.0/0"])
    #expect(try answer([challenge, site("web", "/a", type: "ImplementationSpecific")], "/ab") == "web /ab")
  }

  @Test func `a canary gets no request, and says so`() throws {
    let canary = site("canary", "/new", ["canary": "true"])
    #expect(try [answer([canary], "/new"), answer([canary, site("main")], "/new")] == ["404", "main /new"])
    #expect(IngressSettings(canary).problems == [.canary])
  }

  @Test func redirects() throws {
    func redirect(_ values: [String: String], _ target: String = "/old/a?b") throws -> String {
      try answer([site("open"), site("web", "/old", values)], target)
    }
    #expect(try redirect(["permanent-redirect": "https://b.test$request_uri"]) == "301 https://b.test/old/a?b")
    #expect(try redirect(["permanent-redirect": "/new", "permanent-redirect-code": "308"]) == "308 /new")
    #expect(try redirect(["permanent-redirect": "/new", "permanent-redirect-code": "200"]) == "301 /new")
    #expect(try redirect(["permanent-redirect": "/new", "temporal-redirect": "/soon"]) == "302 /soon")
    #expect(try redirect(["app-root": "/old"], "//") == "302 http://a.test/old")
  }

  @Test func `a header that a snippet would replace is dropped`() {
    let snippet = ["X-Role \"\"", "Host a", "X-Forwarded-Proto https", "X-Key $http_x_key"]
      .map { "proxy_set_header \($0);" }.joined()
    #expect(NginxAnnotations(site("web", "/", ["configuration-snippet": snippet])).replacedHeaders == ["x-role"])
  }

  @Test func `matching is bounded, and never falls through when it gives up`() throws {
    let path = "/" + String(repeating: "a", count: 5_000)
    #expect(try answer([site("web", "/(a+)+b", ["use-regex": "true"])], path) == "404")
    #expect(try answer([site("open"), site("web", "/(.*){200}b", ["use-regex": "true"])], path) == "414")
  }

  @Test func `an escaped slash doesn't lead around a protection`() throws {
    let sites = [site("open"), site("admin", "/admin", ["allowlist-source-range": "10.0.0.0/8"])]
    let targets = ["/admin%2Fx", "/%2fadmin", "/admin/a%2Fb", "/a%2Fb"]
    #expect(try targets.map { try answer(sites, $0) } == ["400", "400", "403", "open /a%2Fb"])
  }

  @Test(arguments: [
    ("10.0.0.1", true), ("10.0.0.9", false), ("203.0.113.1", false), ("::ffff:10.0.0.9", false), ("10.0.0.1:80", true),
    ("[2001:db8::1]:80", true), ("10.0.0.1, 192.0.2.7", true), ("10.0.0.1, 203.0.113.1", false),
    ("10.0.0.1, junk", false),
  ])
  func `source ranges behind trusted proxies`(client: String, passes: Bool) throws {
    let ranges = ["whitelist-source-range": "10.0.0.0/8, 192.0.2.0/24, ::/0", "denylist-source-range": "10.0.0.9"]
    #expect(try answer([site("web", "/", ranges)], "/", from: client) == (passes ? "web /" : "403"))
  }

  @Test(arguments: [("all", ["asks", "403"]), ("any", ["web /", "asks"])])
  func satisfy(value: String, expected: [String]) throws {
    let web = site(
      "web", "/", ["satisfy": value, "whitelist-source-range": "10.0.0.1", "auth-url": "https://$host/auth"])
    #expect(try ["10.0.0.1", "10.0.0.2"].map { try answer([web], "/", from: $0) } == expected)
  }

  @Test func `who is redirected to HTTPS`() throws {
    func redirects(_ values: [String: String], _ path: String = "/", hasTLS: Bool = true) throws -> Bool {
      try answer([site("web", path, values, hasTLS: hasTLS)], path) == "308 https://a.test\(path)"
    }
    let redirected = try [
      redirects(["ssl-redirect": "true"]), redirects(["proxy-body-size": "0"]),
      redirects(["force-ssl-redirect": "true"], hasTLS: false),
    ]
    let served = try [
      redirects([:]), redirects(["backend-protocol": "HTTP"]),
      redirects(["ssl-redirect": "false", "use-regex": "true"]),
      redirects(["ssl-redirect": "true"], hasTLS: false),
      redirects(["ssl-redirect": "true"], "/.well-known/acme-challenge/a"),
    ]
    #expect(!redirected.contains(false) && !served.contains(true))
  }

  @Test(arguments: [
    ("traefik.ingress.kubernetes.io/router.entrypoints", "websecure", "web,websecure"),
    ("traefik.ingress.kubernetes.io/router.tls", "true", "false"),
    ("kubernetes.io/ingress.allow-http", "false", "true"), ("haproxy.org/ssl-redirect", "true", "false"),
    ("ingress.kubernetes.io/force-ssl-redirect", "true", "false"), ("konghq.com/protocols", "https", "http,https"),
    ("alb.ingress.kubernetes.io/ssl-redirect", "443", ""),
    ("alb.ingress.kubernetes.io/listen-ports", #"[{"HTTPS":443}]"#, #"[{"HTTP":80},{"HTTPS":443}]"#),
  ])
  func `another controller's demand for HTTPS is met`(key: String, demanding: String, plain: String) throws {
    let web: IngressView = site([key: demanding], hasTLS: false)
    #expect(try answer([web], "/") == "308 https://a.test/")
    #expect(IngressSettings(web).foreign.ignored.isEmpty)
    #expect(try answer([site([key: plain])], "/") == "web /")
    #expect(try answer([site([key: demanding, ForeignAnnotations.waiver: key])], "/") == "web /")
  }

  @Test func `the class nginx redirects the hosts that have TLS`() throws {
    #expect(try answer([site(ofClass: "nginx", [:])], "/") == "308 https://a.test/")
    let served: [IngressView] = [
      site(ofClass: "nginx", [:], hasTLS: false), site(ofClass: "traefik", [:]),
      site(ofClass: "nginx", ["nginx.ingress.kubernetes.io/ssl-redirect": "false"]),
      site(ofClass: "nginx", ["ingress.kubernetes.io/ssl-redirect": "false"]),
    ]
    for web in served { #expect(try answer([web], "/") == "web /") }
  }

  @Test(arguments: [("https", 80, true), ("HTTPS, http", 80, true), ("http", 80, false), ("", 443, true)])
  func `a load balancer that ends TLS need not be trusted to avoid the redirect`(
    scheme: String, port: Int, isServed: Bool
  ) throws {
    let (head, origin) = (MessageHead(), Origin(client: nil, local: nil, port: port, isSecure: false))
    let web: IngressView = site(ofClass: "nginx", [:])
    let policy: RoutePolicy? = RouteFilter.policy(for: web.paths[0], of: web, IngressSettings(web), .init())
    try Array("GET / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-Proto: \(scheme)\r\n\r\n".utf8).withUnsafeBytes {
      _ = try head.parseRequest($0)
      let request: ForwardedRequest = ForwardedRequest(head, target: head.target, hasBody: false, from: origin)
      let inspected: InspectedRequest = InspectedRequest(request, received: head, from: origin)
      #expect(policy?.filter?(inspected).refusal == (isServed ? nil : .permanentRedirect))
      #expect(inspected["x-forwarded-proto"] == "http")
    }
  }

  @Test(arguments: [true, false])
  func `a source range doesn't admit the clients of a load balancer in that range`(isTrusted: Bool) throws {
    var object: Value = site("web", "/", ["whitelist-source-range": "10.0.0.0/8"]).object
    NginxConfigMap([["data": ["use-forwarded-headers": "true"]]]).annotate(&object)
    let web: IngressView = IngressView(object)
    let policy: RoutePolicy? = RouteFilter.policy(for: web.paths[0], of: web, IngressSettings(web), .init())
    let proxies: [CIDR] = [try #require(CIDR("10.1.0.0/24"))]
    func refusal(_ fields: String) throws -> Refusal? {
      try Array("GET / HTTP/1.1\r\nHost: a.test\r\n\(fields)\r\n".utf8).withUnsafeBytes { bytes -> Refusal? in
        let head: MessageHead = MessageHead()
        _ = try head.parseRequest(bytes)
        let peer: Origin = Origin(client: proxies[0][1], local: nil, port: 80, isSecure: false)
        let origin: Origin = isTrusted ? peer.stated(in: head, proxies: proxies) : peer
        let request: ForwardedRequest = ForwardedRequest(head, target: head.target, hasBody: false, from: origin)
        return policy?.filter?(InspectedRequest(request, received: head, from: origin)).refusal
      }
    }
    let answers: [Refusal?] = [
      try refusal(""), try refusal("X-Forwarded-For: 203.0.113.1\r\n"), try refusal("X-Forwarded-For: 10.2.0.1\r\n"),
    ]
    let expected: [Refusal?] = [nil, .forbidden, isTrusted ? nil : .forbidden]
    #expect(answers == expected)
  }

  @Test func `the protections of ingress-nginx's ConfigMap apply unless the Ingress has its own`() throws {
    func outcome(_ data: Value..., own: [String: String] = [:]) throws -> String {
      var object: Value = site("web", "/", own).object
      NginxConfigMap(data.map { ["data": $0] }).annotate(&object)
      return try answer([IngressView(object)], "/", from: "203.0.113.1")
    }
    let office: Value = ["whitelist-source-range": "10.0.0.0/8"]
    #expect(try outcome(office) == "403")
    for key in ["whitelist-source-range", "allowlist-source-range"] {
      #expect(try outcome(office, own: [key: "203.0.113.0/24"]) == "web /")
    }
    #expect(try outcome(office, ["whitelist-source-range": "0.0.0.0/0"]) == "503")
    #expect(try outcome(["block-cidrs": "203.0.113.1"], own: ["denylist-source-range": "10.0.0.1"]) == "403")
    let login: Value = ["global-auth-url": "http://b.test"]
    #expect(try outcome(login) == "503")
    #expect(try outcome(login, own: ["enable-global-auth": "false"]) == "web /")
    #expect(try outcome(login, own: ["auth-url": "http://c.test"]) == "asks")
    #expect(try outcome(["server-snippet": "deny all;"], own: ["server-snippet": "gzip on;"]) == "503")
  }

  @Test(arguments: [
    ["whitelist-source-range": "10.0.0.0/33"], ["auth-type": "digest", "auth-secret": "a"], ["auth-secret": "a"],
    ["auth-type": "basic", "auth-secret": "other/a"], ["auth-url": "ftp://b.test"], ["auth-url": "http://$http_x_to/"],
    ["auth-url": "http://b.test", "auth-snippet": "return 200;"], ["auth-url": "http://b.test/$unknown"],
    ["auth-url": "http://b.test", "auth-proxy-set-headers": "a"], ["rewrite-target": "/a\r\nB: c"],
    ["auth-url": "http://b.test", "configuration-snippet": "proxy_set_header X-User a;"], ["proxy-ssl-verify": "on"],
    ["auth-url": "http://b.test", "auth-response-headers": "Content-Length"], ["ssl-redirect": "yes"],
    ["whitelist-source-range": ""], ["allowlist-source-range": " "], ["denylist-source-range": ","],
    ["permanent-redirect": "b.test"], ["temporal-redirect": "https://b.test/$unknown"],
  ])
  func `a restriction that can't be enforced closes the Ingress and is named`(values: [String: String]) throws {
    let web = site("web", "/", values)
    let message = try #require(IngressSettings(web).problems.first?.message)
    #expect(try answer([web], "/") == "503")
    #expect(values.keys.contains { message.contains($0) })
  }

  @Test func `other mistakes are named, and the defaults apply`() {
    let settings = IngressSettings(
      site("web", "/", ["proxy-read-timeout": "60s", "proxy-body-size": "9mb", "affinity": "cookie"]))
    #expect(!settings.isClosed && settings.problems.map(\.reason) == ["InvalidAnnotation", "InvalidAnnotation"])
    #expect(settings.nginx.readSeconds == nil && settings.nginx.bodyBytes == 1 << 20)
    #expect(settings.foreign.ignored == ["nginx.ingress.kubernetes.io/affinity"])
  }

  @Test func `a wildcard origin covers one label`() throws {
    let web = site("web", "/", ["enable-cors": "true", "cors-allow-origin": "https://*.b.test, http://c.test:81"])
    let cors = try #require(NginxAnnotations(web).cors)
    let origins = [
      "https://a.b.test", "http://c.test:81", "https://a.a.b.test", "https://b.test", "http://a.b.test",
      "http://c.test",
    ]
    #expect(origins.filter { cors.answer(to: $0).isAllowed } == Array(origins[..<2]))
  }

  /// Made by OpenSSL and Python.
  @Test(arguments: [
    "$apr1$abcdefgh$udyMRetkK97dTmS0J8FTb/", "$5$abcdefgh$RIuK93f6hucixC/xVRqkqL1LBuItopugm9Wxy7pRaj/",
    "$2y$04$abcdefghijklmnopqrstuuVKQGu5.yDLHEtQeWL8g2qcdugO64SJK", "abD6yH7XDqv66",
    "{SHA}qfirw1DI+Jdn9Gy104GRJvmB6Wo=", "{SSHA}ZZX66rjStLzpNgaYo3b6SVuY5MdzYWx0",
  ])
  func `password hashes`(hash: String) async throws {
    let text = "# users\r\nreader:\(hash):comment\r\nslow:$2y$31$abc\nslower:$6$rounds=999999999$a$b\n"
    let secret: Value = ["data": ["auth": Value(Base64.encode(text.utf8))]]
    let file = PasswordFile(hashes: PasswordSecret(name: "a", isMap: false).hashes(in: secret))
    #expect(file.hashes == ["reader": hash])
    for (password, isRight) in [("", false), ("more than:sixteen bytes", true), ("wrong", false)] {
      let login = try #require(PasswordFile.Login("Basic " + Base64.encode("reader:\(password)".utf8)))
      #expect(await file.verify(login) == isRight)
      #expect(file.knownResult(of: login) == (isRight ? true : nil))
    }
  }

  @Test func `a PROXY header may come in pieces, and a wrong one is refused`() throws {
    func parse(_ bytes: some Sequence<UInt8>) throws -> ProxyHeader? {
      try Array(bytes).withUnsafeBytes { try ProxyHeader.parse($0) }
    }
    let start = Array("\r\n\r\n\0\r\nQUIT\n".utf8)
    let binary: [UInt8] = [0x21, 0x11, 0, 12, 10, 0, 0, 1, 10, 0, 0, 2, 0, 1, 1, 187]
    for header in [Array("PROXY TCP4 10.0.0.1 10.0.0.2 1 443\r\n".utf8), start + binary] {
      for count in header.indices { #expect(try parse(header[..<count]) == nil) }
      let whole = try #require(try parse(header + [71]))
      #expect(whole.size == header.count && whole.ends?.client.description == "10.0.0.1" && whole.ends?.port == 443)
    }
    for rest: [UInt8] in [[0x21, 0x11, 0, 0], [0x31, 0x11, 0, 12], [0x21, 0x11, 255, 255]] {
      #expect(throws: Refusal.self) { try parse(start + rest) }
    }
    for line in ["GET /", "PROXY TCP6 10.0.0.1 10.0.0.2 1 2\r\n", "PROXY " + String(repeating: "a", count: 101)] {
      #expect(throws: Refusal.self) { try parse(line.utf8) }
    }
  }
}
