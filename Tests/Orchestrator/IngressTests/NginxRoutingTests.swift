import Foundation
import IngressRules
import KubeAPI
import KubeClient
import Primitives
import Testing

@testable import Ingress
@testable import ReverseProxy

/// Random Ingresses come, change and go, and each state is compared with `NginxModel`.
@Suite struct NginxRoutingTests {
  private static let clients = ["192.0.2.1", "192.0.2.2"]
  private static let paths = [
    "/", "/", "/admin", "/admin", "/Admin", "/adm", "/admin/users", "/admin.php", "/api", "/?(.*)", "/(.*)", "/.+",
    "/admin$", "/admin(/|$)(.*)", "/(api|admin)", "/[a-z]+", "/api/[^/]+$", "/a.*n",
  ]
  private static let notes = [
    ("use-regex", "true"), ("use-regex", "true"), ("rewrite-target", "/$1"), ("rewrite-target", "https://c.example/"),
    ("whitelist-source-range", clients[0]), ("whitelist-source-range", clients[1]), ("whitelist-source-range", ""),
    ("denylist-source-range", clients[0]), ("denylist-source-range", ""), ("canary", "true"), ("canary", "True"),
    ("permanent-redirect", "https://c.example/"), ("temporal-redirect", "https://c.example/"), ("app-root", "/api"),
    ("auth-url", "http://login.example/"), ("auth-type", "digest"), ("auth-tls-secret", "shop/ca"),
    ("proxy-body-size", "1m"), ("affinity", "cookie"),
  ]
  /// Each with nginx's `$uri`.
  private static let targets: [(sent: String, uri: String)] =
    [
      "/", "/admin", "/admin/", "/ADMIN", "/admins", "/admin.php", "/admin-php", "/admin/users", "/admin/users2",
      "/adm",
      "/api", "/api/a", "/api/a/b", "/7",
    ].map { ($0, $0) } + [
      ("//", "/"), ("/%2F", "/"), ("/api/../%61dmin?a", "/admin"), ("/admin%2Fusers", "/admin/users"),
      ("/api/a%2Fb", "/api/a/b"), ("/admin%0A", "/admin\n"),
    ]

  private func manifest(_ name: String, _ random: inout RandomSource) -> NginxModel.Manifest {
    func pick<Item>(_ items: [Item]) -> Item { items[Int.random(in: items.indices, using: &random)] }
    return NginxModel.Manifest(
      name: name, host: pick(["a.test", "a.test", "a.test", "*.test", ""]),
      paths: (0..<pick([1, 1, 2])).map { _ in (pick(Self.paths), pick(["Prefix", "Exact", "ImplementationSpecific"])) },
      notes: Dictionary((0..<pick([0, 1, 1, 2])).map { _ in pick(Self.notes) }) { first, _ in first },
      hasDefaultBackend: pick(Array(0..<8)) == 0)
  }

  private func ingress(_ manifest: NginxModel.Manifest) -> IngressView {
    func backend(_ name: String) -> Value { ["service": ["name": Value(name), "port": ["number": 80]]] }
    let paths: [Value] = manifest.paths.map {
      ["path": Value($0.path), "pathType": Value($0.type), "backend": backend(manifest.name)]
    }
    var object: Value = ["metadata": ["name": Value(manifest.name), "namespace": "shop"]]
    object["spec"]["rules"] = [["host": Value(manifest.host), "http": ["paths": .array(paths)]]]
    if manifest.hasDefaultBackend { object["spec"]["defaultBackend"] = backend("default") }
    for (key, value) in manifest.notes {
      object["metadata"]["annotations"]["nginx.ingress.kubernetes.io/" + key] = Value(value)
    }
    return IngressView(object)
  }

  private func answer(_ routes: Routes, _ host: String, _ target: String, from client: String) -> NginxModel.Answer {
    let (head, origin) = (MessageHead(), Origin(client: IPAddress(client), local: nil, port: 443, isSecure: true))
    return Array("GET \(target) HTTP/1.1\r\nHost: \(host)\r\n\r\n".utf8).withUnsafeBytes { bytes in
      guard (try? head.parseRequest(bytes)) != nil, let path = try? RequestPath.normalize(head.target).path,
        let found = try? routes.router.destination(host: head.authority ?? .empty, path: path, of: head.target),
        found.service.name != RoutePlan.closed
      else { return .refused }
      let verdict = found.policy?.filter?(
        InspectedRequest(
          ForwardedRequest(head, target: head.target, hasBody: false, from: origin), received: head, from: origin))
      if verdict?.refusal != nil || verdict?.deferred != nil { return .refused }
      let service = String(found.service.name.dropFirst(5).dropLast(3))
      return service == "default" ? .defaultBackend : .backend(of: service)
    }
  }

  /// `ROUNDS` makes it longer.
  @Test func `a request that ingress-nginx refuses reaches no pod`() throws {
    var (random, plan, routes) = (RandomSource(seed: 1), RoutePlan(), Routes())
    var present: [String: NginxModel.Manifest] = [:]
    var (refused, served, servedAlike) = (0, 0, 0)
    for _ in 0..<(ProcessInfo.processInfo.environment["ROUNDS"].flatMap { Int($0) } ?? 400) {
      for name in ["a", "b", "c", "d", "e"].shuffled(using: &random).prefix(2) {
        present[name] = Int.random(in: 0..<5, using: &random) == 0 ? nil : manifest(name, &random)
        plan.update(ObjectKey(namespace: "shop", name: name), to: present[name].map(ingress))
      }
      routes.apply(plan.takeChange(service: { _ in nil }, slices: { _ in [] }))
      let manifests = present.values.sorted { $0.name < $1.name }
      for host in ["a.test", "b.test"] {
        let model = try NginxModel(manifests, host: host)
        // Other hosts follow Kubernetes' rules alone.
        guard model.server.contains(where: { !$0.notes.isEmpty }) else { continue }
        for (sent, uri) in Self.targets {
          let client = Self.clients[Int.random(in: 0...1, using: &random)]
          let (theirs, ours) = (model.answer(uri, from: client), answer(routes, host, sent, from: client))
          if case .backend = theirs {
            served += 1
            if ours == theirs { servedAlike += 1 }
          } else {
            refused += 1
            try #require(ours == .refused || ours == theirs, "\(host)\(sent) from \(client) with \(manifests)")
          }
        }
      }
    }
    // Without this check, a proxy that refused every request would pass.
    #expect(refused > 1_000 && served > 1_000 && servedAlike > served * 2 / 3)
  }
}
