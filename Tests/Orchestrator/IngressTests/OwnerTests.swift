import IngressRules
import KubeAPI
import KubeClient
import Primitives
import Testing

@testable import Ingress
@testable import ReverseProxy

/// A cluster's Ingresses, the record of their owners, and one node. Ingresses of `blog` are older than all others.
private struct Cluster {
  var annotations: Value = [IngressOwners.recordAnnotation: ""]
  /// False while no controller writes the record.
  var isRecording: Bool = true
  private(set) var owners: IngressOwners = IngressOwners()
  private var ingresses: [IngressOwners.Key: IngressView] = [:]
  private var plan: RoutePlan = RoutePlan()
  private var routes: Routes = Routes()
  private var secrets: HostCertificates<String> = HostCertificates()
  private(set) var certificates: [String: String] = [:]

  /// - Parameter text: `HOST[/PATH]` followed by options; nil deletes the Ingress.
  mutating func apply(_ namespace: String, _ text: String?, name: String = "site") {
    let key = IngressOwners.Key(namespace: namespace, name: name)
    ingresses[key] = text.map { Self.ingress(key, $0.split(separator: " ").map(String.init)) }
    owners.update(key, to: ingresses[key])
    settle()
    if isRecording { annotations[IngressOwners.recordAnnotation] = Value(owners.record.text) }
    settle()
  }

  /// A node that starts now.
  var restarted: Cluster {
    var node = Cluster()
    (node.annotations, node.ingresses) = (annotations, ingresses)
    for (key, ingress) in ingresses { node.owners.update(key, to: ingress) }
    node.settle()
    return node
  }

  /// For each `HOST/PATH`, the namespace that gets the request, `closed` or `-`.
  func answers(_ requests: String...) -> String {
    requests.map { request in
      let (host, path) = (request.utf8.prefix { $0 != .slash }, request.utf8.drop { $0 != .slash })
      let name = Array(host).withUnsafeBytes { host in
        Array(path).withUnsafeBytes { try? routes.router.destination(host: host, path: $0)?.service.name }
      }
      return String((name ?? "-").prefix { $0 != "/" })
    }.joined(separator: " ")
  }

  func conflicts(_ namespace: String) -> [IngressProblem] {
    owners[IngressOwners.Key(namespace: namespace, name: "site")]?.conflicts ?? []
  }

  private mutating func settle() {
    for key in owners.settle(IngressClasses([["metadata": ["name": "martlet", "annotations": annotations]]])) {
      let name = ObjectKey(namespace: key.namespace, name: key.name)
      plan.update(name, to: owners[key])
      for secret in secrets.update(name, to: owners[key]) {
        secrets.update(secret: secret, .valid(key.namespace, version: "1"))
      }
    }
    routes.apply(plan.takeChange(service: { _ in .none }, slices: { _ in [] }))
    for (host, certificate) in secrets.takeChanges() { certificates[host] = certificate }
  }

  private static func ingress(_ key: IngressOwners.Key, _ words: [String]) -> IngressView {
    let (host, path) = (String(words[0].prefix { $0 != "/" }), String(words[0].drop { $0 != "/" }))
    let backend: Value = ["service": ["name": "web", "port": ["number": 80]]]
    var rule: Value = ["path": Value(path), "pathType": "Prefix", "backend": backend]
    var (spec, annotations): (Value, Value) = ([:], [:])
    for word in words.dropFirst() {
      let parts = word.split(separator: "=").map(String.init)
      switch parts[0] {
      case "Exact", "ImplementationSpecific": rule["pathType"] = Value(word)
      case "default": spec["defaultBackend"] = backend
      case "tls": spec["tls"] = [["secretName": "tls", "hosts": [Value(parts.count > 1 ? parts[1] : host)]]]
      case "share": annotations["martlet.io/share-hosts-with"] = Value(parts[1])
      default: annotations["nginx.ingress.kubernetes.io/" + parts[0]] = Value(parts[1])
      }
    }
    if host != "-" { spec["rules"] = [["host": Value(host), "http": ["paths": path.isEmpty ? [] : [rule]]]] }
    var metadata: Value = ["namespace": Value(key.namespace), "name": Value(key.name), "annotations": annotations]
    metadata["creationTimestamp"] = key.namespace == "blog" ? "2020-01-01T00:00:00Z" : "2025-01-01T00:00:00Z"
    return IngressView(["metadata": metadata, "spec": spec])
  }
}

@Suite struct IngressOwnerTests {
  @Test(arguments: [
    ("a.test/", "a.test/"), ("a.test/", "a.test/cart"), ("a.test/cart", "a.test/cart/pay Exact"),
    ("a.test/cart", "a.test/x/../cart ImplementationSpecific"), ("a.test/cart", "a.test/%63art/pay"),
    ("a.test/cart", "a.test/(cart|other) use-regex=true"), ("a.test/cart", "a.test/C.RT/p use-regex=true"),
    ("a.test/cart", #"a.test/x\(|/cart use-regex=true"#), ("a.test/cart", "a.test/cartx?/ use-regex=true"),
    ("a.test/cart", "a.test/news auth-tls-secret=ca"), ("a.test/", "a.test app-root=/news"),
    ("*.test/", "a.test/"), ("*.test/", "a.test ssl-redirect=false"), ("/", "/cart"),
    ("a.test default", "a.test default"), ("a.test default", "a.test/cart"), ("- default", "- default"),
  ])
  func `an older Ingress that is edited waits for the holder`(held: String, late: String) {
    var cluster = Cluster()
    cluster.apply("blog", "blog.example/")
    cluster.apply("shop", held)
    let before = cluster.answers("a.test/cart/pay", "a.test/")
    cluster.isRecording = false
    cluster.apply("blog", late)
    #expect(before.hasPrefix("shop") && cluster.conflicts("shop").isEmpty)
    for node in [cluster, cluster.restarted] { #expect(node.answers("a.test/cart/pay", "a.test/") == before) }
    #expect(cluster.conflicts("blog").contains { $0.message.contains("namespace shop serves") })
    cluster.apply("shop", nil)
    var alone = Cluster()
    alone.apply("blog", late)
    #expect(cluster.conflicts("blog").isEmpty && cluster.answers("a.test/cart/pay") == alone.answers("a.test/cart/pay"))
  }

  @Test func `only the holder of a certificate gets a challenge below another namespace's path`() {
    var cluster = Cluster()
    let (own, foreign) = ("a.test/.well-known/acme-challenge/1", "a.test/.well-known/acme-challenge/2")
    cluster.apply("shop", "a.test/cart tls")
    cluster.apply("blog", "a.test/")
    cluster.apply("shop", own + " Exact", name: "solver")
    cluster.apply("other", foreign + " Exact tls", name: "solver")
    #expect(cluster.answers(own, foreign) == "shop blog")
  }

  @Test func `no rule takes a request from another namespace`() {
    let paths = [
      "", "/", "/a", "/A/", "/a/b", "/./b", "/b", "/(.*)", "/a(/|$)(.*)", "/[ab]/b", "/b|/a", "/a/*", "/a.b",
    ]
    let options = [
      "", "", "Exact", "ImplementationSpecific", "default", "use-regex=true", "app-root=/x", "auth-tls-secret=ca",
      "allowlist-source-range=192.0.2.1", "server-alias=a.test",
    ]
    for seed: UInt64 in 0..<600 {
      var (random, cluster) = (RandomSource(seed: seed), Cluster())
      func pick(_ choices: [String]) -> String { choices[Int(random.below(UInt64(choices.count)))] }
      let held = "\(pick(["a.test", "a.test", "*.test"]))\(pick(paths)) \(pick(options))"
      let late = "\(pick(["a.test", "a.test", "*.test", ""]))\(pick(paths)) \(pick(options)) \(pick(options)) tls"
      cluster.apply("shop", held)
      let served = ["/", "/a", "/a/", "/a/b", "/b", "/b/b"].filter { cluster.answers("a.test" + $0) == "shop" }
      cluster.apply("blog", late.hasPrefix(" ") ? "-" + late : late)
      for path in served { #expect(cluster.answers("a.test" + path) == "shop", "\(path): \(held), then \(late)") }
    }
  }

  @Test func `paths that nobody serves are free, and each holder may refine its own`() {
    var cluster = Cluster()
    cluster.apply("shop", "a.test/cart")
    cluster.apply("wiki", "a.test/cart2(/|$)(.*) rewrite-target=/$2")
    cluster.apply("blog", "a.test/")
    cluster.apply("blog", "a.test/cart", name: "waiting")
    cluster.apply("shop", "a.test/cart ImplementationSpecific")
    cluster.apply("shop", "a.test/cart/pay", name: "second")
    #expect(cluster.answers("a.test/cart", "a.test/cart/pay", "a.test/cart2/x", "a.test/x") == "shop shop wiki blog")
    #expect(cluster.owners.record.text.contains("a.test shop start/cart prefix/cart/pay\n"))
  }

  @Test func `the holder or the administrator shares a host, and not the latecomer`() {
    var cluster = Cluster()
    cluster.apply("shop", "a.test/")
    cluster.apply("blog", "a.test/news share=*")
    cluster.apply("wiki", "a.test/wiki")
    #expect(cluster.answers("a.test/news") == "shop")
    cluster.apply("shop", "a.test/ share=blog")
    #expect(cluster.answers("a.test/news", "a.test/wiki") == "blog shop")
    cluster.annotations["martlet.io/share-hosts-with"] = "*"
    cluster.apply("blog", "a.test/", name: "same")
    #expect(cluster.answers("a.test/", "a.test/wiki") == "shop wiki")
  }

  @Test(arguments: ["a.test/cart tls", "a.test/cart tls=*.test", "*.test/ tls"])
  func `a certificate stays`(held: String) {
    var cluster = Cluster()
    cluster.apply("shop", held)
    cluster.apply("blog", "blog.example/ tls=a.test")
    #expect(Array(cluster.certificates.values) == ["shop"] && cluster.answers("blog.example/") == "blog")
    cluster.apply("shop", nil)
    #expect(cluster.certificates == ["a.test": "blog"])
  }

  @Test func `a refused protection closes the paths of its own namespace`() {
    var cluster = Cluster()
    cluster.apply("shop", "a.test/cart")
    cluster.apply("blog", "a.test/news")
    cluster.apply("shop", "a.test/.*/admin use-regex=true allowlist-source-range=192.0.2.1", name: "admin")
    #expect(cluster.answers("a.test/cart/admin", "a.test/news/admin") == "closed blog")
    cluster.apply("shop", nil, name: "admin")
    #expect(cluster.answers("a.test/cart/admin") == "shop")
  }

  @Test func `an upgrade records what was served, and a lost record is written again`() {
    var cluster = Cluster()
    (cluster.annotations, cluster.isRecording) = ([:], false)
    for (namespace, rule) in [("blog", "a.test/"), ("shop", "a.test/cart"), ("wiki", "a.test/"), ("all", "*.test/")] {
      cluster.apply(namespace, rule)
    }
    cluster = cluster.restarted
    cluster.apply("none", nil)
    cluster.annotations = [:]
    cluster.apply("wiki", "a.test/wiki", name: "late")
    #expect(cluster.owners.record.text == "*.test all prefix\na.test blog prefix\na.test shop prefix/cart\n")
    #expect(cluster.restarted.answers("a.test/wiki", "a.test/cart", "b.test/") == "blog shop all")
  }

  @Test func `a namespace can't push another out of the record`() {
    var cluster = Cluster()
    cluster.isRecording = false
    for number in 0..<1_000 {
      cluster.apply("blog", String(repeating: "a", count: 240) + "\(number)/", name: "site-\(number)")
    }
    cluster.apply("shop", "z.test/")
    let (text, truncated) = cluster.owners.record
    #expect(truncated == ["blog"] && text.hasSuffix("z.test shop prefix\n") && text.utf8.count <= 240 << 10)
  }
}
