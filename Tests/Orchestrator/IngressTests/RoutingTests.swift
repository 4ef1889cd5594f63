import IngressRules
import KubeAPI
import KubeClient
import Testing

@testable import Ingress
@testable import ReverseProxy

private func backend(_ service: String, _ port: Value = ["number": 80]) -> Value {
  ["service": ["name": Value(service), "port": port]]
}

private func rule(_ host: String, _ paths: (type: String, path: String, service: String)...) -> Value {
  let paths = paths.map { path -> Value in
    ["pathType": Value(path.type), "path": Value(path.path), "backend": backend(path.service)]
  }
  return ["host": Value(host), "http": ["paths": .array(paths)]]
}

private func ingress(_ name: String, year: Int = 2025, annotations: Value = [:], _ spec: Value) -> Value {
  let created = Value("\(year)-01-01T00:00:00Z")
  return [
    "metadata": ["name": Value(name), "namespace": "shop", "creationTimestamp": created, "annotations": annotations],
    "spec": spec,
  ]
}

/// A plan, and one event loop's routes that follow it.
private struct Node {
  private var plan: RoutePlan = RoutePlan()
  private var routes: Routes = Routes()
  /// How many Services the plan has looked up.
  private(set) var lookups: Int = 0

  init(_ ingresses: [Value]) { apply(ingresses) }

  @discardableResult
  mutating func apply(_ ingresses: [Value], removing: [String] = [], services: [String] = []) -> RouteChange {
    for ingress in ingresses.map(IngressView.init) {
      plan.update(ObjectKey(ingress.object), to: IngressClasses([]).serves(ingress) ? ingress : nil)
    }
    for name in removing { plan.update(ObjectKey(namespace: "shop", name: name), to: nil) }
    for name in services { plan.update(service: ObjectKey(namespace: "shop", name: name)) }
    var count = 0
    let slice: Value = ["ports": [["port": 8_000]], "endpoints": [["addresses": ["10.0.0.1"]]]]
    let change = plan.takeChange { _ in
      count += 1
      return ["spec": ["ports": [["port": 80]]]]
    } slices: { _ in
      [slice]
    }
    lookups += count
    routes.apply(change)
    return change
  }

  func service(_ host: String, _ target: String) throws -> Service? {
    let path = try Array(target.utf8).withUnsafeBytes {
      try RequestPath.plain(in: $0).map { Array($0) } ?? RequestPath.normalize($0).path
    }
    return try Array(host.utf8).withUnsafeBytes { authority in
      try path.withUnsafeBytes { try routes.router.destination(host: Router.host(in: authority), path: $0)?.service }
    }
  }

  /// The Service's name, or the status with which the proxy answers.
  func answer(_ host: String, _ target: String) throws -> String {
    try service(host, target).map { $0.endpoints.isEmpty ? "503" : String($0.name.dropFirst(5).dropLast(3)) } ?? "404"
  }
}

@Suite struct IngressRoutingTests {
  private static let ingresses: [Value] = [
    ingress("a-younger", year: 2026, ["rules": [rule("a.test", ("Prefix", "/api", "usurper"))]]),
    ingress(
      "site",
      [
        "defaultBackend": backend("site-default"),
        "rules": [
          rule(
            "a.test", ("Prefix", "/api/", "api"), ("Exact", "/api", "exact"), ("Prefix", "/api/v2", "v2"),
            ("ImplementationSpecific", "/img", "images"), ("Exact", "/caf%C3%A9", "cafe")),
          rule("*.test", ("Prefix", "/wild", "wild")), rule("", ("Prefix", "/any", "any")),
          rule("root.test", ("Prefix", "/", "root"), ("Exact", "/", "home")),
        ],
      ]),
    ingress("rest", year: 2027, ["defaultBackend": backend("rest")]),
    ingress("foreign", ["ingressClassName": "other", "rules": [rule("b.test", ("Prefix", "/", "foreign"))]]),
  ]

  @Test(arguments: [
    ("a.test", "/api", "exact"), ("A.Test.:8080", "/api?x=/", "exact"), ("a.test", "/api/", "api"),
    ("a.test", "/api/v2x", "api"), ("a.test", "/api/v2/x", "v2"), ("a.test", "/apix", "site-default"),
    ("a.test", "/API", "site-default"), ("a.test", "/imgs", "images"), ("a.test", "/caf%c3%a9", "cafe"),
    ("a.test", "/img/../api//v2", "v2"), ("a.test", "/%61pi/%2e/v2", "v2"), ("a.test", "/api%2Fv2", "site-default"),
    ("a.test", "/wild", "wild"), ("b.test", "/wild/x", "wild"), ("c.b.test", "/wild", "rest"),
    ("test", "/wild", "rest"),
    ("b.test", "/", "site-default"), ("[::1]:80", "/any", "any"), ("root.test", "/", "home"),
    ("root.test", "/any", "root"),
  ])
  func precedence(host: String, target: String, service: String) throws {
    #expect(try Node(Self.ingresses).answer(host, target) == service)
  }

  @Test("Routes after any series of changes are those of a fresh start")
  func changes() throws {
    let requests = ["a.test", "b.test", "root.test", "test"].flatMap { host in
      ["/", "/api", "/api/", "/api/v2", "/wild", "/any"].map { (host, $0) }
    }
    var node = Node([])
    // Each step adds or removes one Ingress, and every subset comes once.
    for step in 1..<1 << Self.ingresses.count {
      let (present, changed) = (step ^ step >> 1, step.trailingZeroBitCount)
      let object = Self.ingresses[changed]
      if present >> changed & 1 == 1 {
        node.apply([object])
      } else {
        node.apply([], removing: [ObjectKey(object).name])
      }
      let fresh = Node(Self.ingresses.indices.filter { present >> $0 & 1 == 1 }.map { Self.ingresses[$0] })
      #expect(try requests.map(node.answer) == requests.map(fresh.answer))
    }
  }

  @Test("An endpoint keeps its connections until no backend lists it")
  func retirement() throws {
    var node = Node(["a", "b"].map { ingress($0, ["rules": [rule("\($0).test", ("Prefix", "/", $0))]]) })
    let endpoint = try #require(try node.service("a.test", "/")?.endpoints.first)
    node.apply([], removing: ["a"], services: ["b"])
    #expect(try node.service("b.test", "/")?.endpoints.first === endpoint && !endpoint.isRetired)
    node.apply([], removing: ["b"])
    #expect(endpoint.isRetired)
  }

  @Test("A change of one Ingress is the same work among any number", arguments: [100, 5_000])
  func cost(count: Int) throws {
    func site(_ number: Int, service: String) -> Value {
      let rules: Value = [
        rule("s\(number).test", ("Prefix", "/", service)), rule("shared.test", ("Prefix", "/\(number)", service)),
      ]
      let tls: Value = [["hosts": [Value("s\(number).test")], "secretName": Value(service)]]
      return ingress("i\(number)", ["rules": rules, "tls": tls])
    }
    let sites = (0..<count).map { site($0, service: "s\($0)") }
    var (node, certificates) = (Node(sites), HostCertificates<String>())
    for site in sites {
      for key in certificates.update(ObjectKey(site), to: IngressView(site)) {
        certificates.update(secret: key, .valid(key.name, version: "1"))
      }
    }
    #expect(certificates.takeChanges().count == count && node.lookups == count)

    let changed = site(7, service: "new")
    #expect(node.apply([changed]).count == 4, "two routes, one new backend, one removed")
    #expect(node.apply([], services: ["s8", "unnamed"]).count == 1)
    #expect(node.lookups == count + 2)
    #expect(try [node.answer("shared.test", "/7"), node.answer("shared.test", "/77")] == ["new", "s77"])
    let read = certificates.update(ObjectKey(changed), to: IngressView(changed))
    for key in read { certificates.update(secret: key, .valid("new", version: "2")) }
    #expect(read.count == 1 && certificates.takeChanges().map(\.host) == ["s7.test"])
  }

  @Test("A host has the oldest usable certificate, and keeps one while its next is read or broken")
  func certificates() {
    var plan = HostCertificates<String>()
    func name(_ secret: String, by owner: String, year: Int) {
      let object = ingress(owner, year: year, ["tls": [["hosts": ["a.test"], "secretName": Value(secret)]]])
      _ = plan.update(ObjectKey(object), to: IngressView(object))
    }
    func read(_ secret: String, _ reading: HostCertificates<String>.Reading) -> [String?] {
      plan.update(secret: ObjectKey(namespace: "shop", name: secret), reading)
      return plan.takeChanges().map(\.certificate)
    }
    name("first", by: "old", year: 2024)
    name("spare", by: "young", year: 2025)
    #expect(read("spare", .valid("spare", version: "1")) == ["spare"])
    #expect(!plan.isLoaded)
    #expect(read("first", .valid("first", version: "2")) == ["first"])
    #expect(plan.isLoaded)
    #expect(read("first", .unusable(version: "3")) == [])
    #expect(read("spare", .missing) == ["first"])
    name("second", by: "old", year: 2024)
    #expect(read("first", .valid("unnamed", version: "4")) == [])
    #expect(read("second", .missing) == [nil])
  }

  @Test(
    "An Ingress that asks for access control answers 503, and none of its requests reaches another route",
    arguments: [
      ("Prefix", "/admin", "/admin/x"), ("Exact", "/admin", "/%61dmin"),
      ("ImplementationSpecific", "/admin(/|$)(.*)", "/admin/x"), ("ImplementationSpecific", "/(admin|ops)", "/ops"),
      ("ImplementationSpecific", "/admins?", "/admin"), ("ImplementationSpecific", "/a.*/edit", "/ab/edit"),
      ("ImplementationSpecific", "/a|/b", "/b"), ("ImplementationSpecific", "/*/edit", "/x/edit"),
    ])
  func closed(type: String, path: String, target: String) throws {
    let key = "nginx.ingress.kubernetes.io/auth-type"
    let open = ingress(
      "open", year: 2024, ["defaultBackend": backend("web"), "rules": [rule("a.test", ("Prefix", "/", "web"))]])
    let spec: Value = ["rules": [rule("a.test", (type, path, "admin"), ("Prefix", "/plain", "admin"))]]
    var node = Node([open, ingress("admin", annotations: [key: "basic"], spec)])
    #expect(try [node.answer("a.test", target), node.answer("b.test", target)] == ["503", "web"])
    node.apply([ingress("admin", annotations: [key: "basic", ForeignAnnotations.waiver: Value(key)], spec)])
    #expect(try [node.answer("a.test", "/plain"), node.answer("a.test", "/")] == ["admin", "web"])
  }

  @Test("Access control for a whole host, a default backend or a canary's main Ingress isn't bypassed")
  func closedBeyondPaths() throws {
    let auth: Value = ["nginx.org/basic-auth-secret": "users"]
    func site(_ name: String, _ host: String, year: Int = 2025, _ annotations: Value = [:]) -> Value {
      ingress(name, year: year, annotations: annotations, ["rules": [rule(host, ("Exact", "/x", name))]])
    }
    var master = auth
    master["nginx.org/mergeable-ingress-type"] = "master"
    let node = Node([
      ingress("master", annotations: master, ["rules": [["host": "a.test"]]]), site("minion", "a.test", year: 2024),
      site("canary", "b.test", year: 2024, ["nginx.ingress.kubernetes.io/canary": "true"]),
      site("main", "b.test", auth),
      ingress("rest", annotations: auth, ["defaultBackend": backend("rest")]), site("open", "c.test"),
    ])
    let answers = try ["a.test", "b.test", "c.test", "d.test"].map { try node.answer($0, "/x") }
    #expect(answers == ["503", "503", "open", "503"])
  }

  @Test(
    "A backend gets the client's spelling without dot segments, or nothing",
    arguments: [
      ("/a//b%20c%2Fd?e=/../", "/a//b%20c%2Fd?e=/../"), ("/a/b/..", "/a/"), ("/../../a", "/a"), ("/a//../b", "/b"),
      ("/a/%2E%2e/b/.", "/b/"), ("/.well-known/a", "/.well-known/a"), ("/a/..%2Fb", nil), ("/a/..;/b", nil),
      ("/a\\..\\b", nil), ("/a%00", nil), ("/a%2", nil), ("/a#b", nil), ("*", nil),
    ] as [(String, String?)])
  func paths(sent: String, forwarded: String?) {
    let normalized = Array(sent.utf8).withUnsafeBytes { try? RequestPath.normalize($0) }
    #expect(normalized.map { String(decoding: $0.target, as: UTF8.self) } == forwarded)
  }

  private func resolve(_ port: Value, annotations: Value = [:], endpoints: Value) -> RouteChange.Backend? {
    let service: Value = [
      "spec": [
        "ports": [["name": "web", "port": 80], ["name": "rpc", "port": 90, "appProtocol": "kubernetes.io/h2c"]]
      ]
    ]
    let slice: Value = [
      "ports": [["name": "rpc", "port": 9_000], ["name": "web", "port": 8_000]], "endpoints": endpoints,
    ]
    let object = ingress("a", annotations: annotations, ["defaultBackend": backend("web", port)])
    var plan = RoutePlan()
    plan.update(ObjectKey(object), to: IngressView(object))
    return plan.takeChange(service: { _ in service }, slices: { _ in [slice, slice] }).backends.values.first
  }

  @Test("Ready endpoints serve, and terminating ones only if there is no other")
  func endpoints() {
    let ready: Value = ["addresses": ["10.0.0.1"], "conditions": [:]]
    let starting: Value = ["addresses": ["10.0.0.2"], "conditions": ["ready": false]]
    let leaving: Value = [
      "addresses": ["10.0.0.3"], "conditions": ["ready": false, "serving": true, "terminating": true],
    ]
    #expect(
      resolve(["number": 80], endpoints: [ready, starting, leaving])
        == RouteChange.Backend(endpoints: [.init(ip: "10.0.0.1", port: 8_000)]))
    #expect(
      resolve(["name": "rpc"], endpoints: [starting, leaving])
        == RouteChange.Backend(endpoints: [.init(ip: "10.0.0.3", port: 9_000)], isHTTP2: true))
    #expect(resolve(["number": 8_000], endpoints: [ready]) == RouteChange.Backend())
    #expect(
      resolve(["name": "web"], annotations: ["nginx.ingress.kubernetes.io/backend-protocol": "GRPCS"], endpoints: [])
        == RouteChange.Backend(isTLS: true, isHTTP2: true))
  }

  @Test("Whatever an Ingress names in vain is told once")
  func problems() {
    let object = ingress(
      "a",
      annotations: [
        "nginx.org/policies": "x", "cert-manager.io/issuer": "y", "haproxy.org/timeout-server": "1s",
      ],
      [
        "defaultBackend": backend("guarded"),
        "rules": [
          rule("", ("Exact", "/a", "gone"), ("Exact", "/b", "gone"), ("Exact", "/c", "udp"), ("Exact", "/d", "far"))
        ],
        "tls": [["secretName": "gone"], ["secretName": "junk"]],
      ])
    let services: [String: Value] = [
      "udp": ["spec": ["ports": [["port": 80, "protocol": "UDP"]]]], "far": ["spec": ["type": "ExternalName"]],
      "guarded": ["metadata": ["annotations": ["konghq.com/plugins": "key-auth"]], "spec": ["ports": [["port": 80]]]],
    ]
    let secrets: [String: Value] = [
      "junk": ["metadata": ["name": "junk"], "data": ["tls.crt": "YQ==", "tls.key": ""]]
    ]
    let found = IngressView(object).problems(
      now: Timestamp(secondsSinceEpoch: 0), service: { services[$0] }, secret: { secrets[$0] })
    let expected: [IngressProblem] = [
      .missingProtection(["nginx.org/policies"], closesHosts: false), .missingService("gone"),
      .missingPort(service: "udp", port: "80"), .externalName("far"),
      .missingServiceProtection(service: "guarded", ["konghq.com/plugins"]), .missingSecret("gone"),
      .badCertificate(secret: "junk", "tls.crt holds no certificate in PEM form"),
      .ignoredAnnotations(["haproxy.org/timeout-server"]),
    ]
    #expect(found == expected)
  }

  @Test("Our class is the default unless another is, or the operator says no")
  func classes() throws {
    let mark = "ingressclass.kubernetes.io/is-default-class"
    let other: Value = [
      "metadata": ["name": "other", "annotations": [mark: "true"]], "spec": ["controller": "a.test/b"],
    ]
    let alias: Value = ["metadata": ["name": "traefik"], "spec": ["controller": Value(IngressClasses.controller)]]
    func served(_ classes: [Value]) -> [String] {
      let all = [
        ingress("classless", [:]), ingress("martlet", ["ingressClassName": "martlet"]),
        ingress("other", ["ingressClassName": "other"]),
        ingress("traefik", annotations: ["kubernetes.io/ingress.class": "traefik"], [:]),
      ]
      return all.map(IngressView.init).filter(IngressClasses(classes).serves).map(\.name)
    }
    func isSettled(_ classes: [Value]) -> Bool { IngressClasses(classes).update.map { _ in false } ?? true }
    let own = try #require(IngressClasses([]).update)
    #expect(isSettled([own, alias]))
    #expect(served([own, alias]) == ["classless", "martlet", "traefik"])
    let aside = try #require(IngressClasses([own, other]).update)
    #expect(AnyObjectView(aside).annotations[mark].isNull && isSettled([aside, other]))
    #expect(served([aside, other]) == ["martlet"])
    #expect(IngressClasses([aside]).update == own)
    var unmarked = own
    unmarked["metadata"]["annotations"] = [:]
    #expect(isSettled([unmarked]) && served([unmarked]) == ["martlet"])
  }
}
