import HTTPServer
import Testing

@testable import RequestHandlers

@Suite("What a request wants")
struct RequestInfoTests {
  @Test(
    "is read from its method and path",
    arguments: [
      ("GET", "/api/v1/pods", "list  pods"),
      ("GET", "/api/v1/pods?watch=true", "watch  pods"),
      ("GET", "/api/v1/pods?watch=false", "list  pods"),
      ("GET", "/api/v1/namespaces/ns/pods/p", "get ns pods p"),
      ("HEAD", "/api/v1/namespaces/ns/pods/p", "get ns pods p"),
      ("POST", "/api/v1/namespaces/ns/pods", "create ns pods"),
      ("PUT", "/apis/apps/v1/namespaces/ns/deployments/d/scale", "update ns deployments d scale"),
      ("PATCH", "/api/v1/namespaces/ns", "patch ns namespaces ns"),
      ("PUT", "/api/v1/namespaces/ns/finalize", "update ns namespaces ns finalize"),
      ("DELETE", "/api/v1/namespaces/ns/pods", "deletecollection ns pods"),
      ("DELETE", "/api/v1/nodes/n", "delete  nodes n"),
      ("GET", "/api/v1/namespaces", "list  namespaces"),
      // HTTP/2 has methods of any name: they are no verbs.
      ("LIST", "/api/v1/namespaces/ns/secrets/s", " ns secrets s"),
    ])
  func resources(_ method: String, _ path: String, _ expected: String) throws {
    let info = RequestInfo(method: method, target: try #require(RequestTarget(path)))
    #expect(info.isResource)
    let text = "\(info.verb) \(info.namespace) \(info.resource) \(info.name) \(info.subresource)"
    var trimmed = text
    while trimmed.last == " " { trimmed.removeLast() }
    #expect(trimmed == expected)
  }

  @Test(
    "may be a watch by its path, as in old clients",
    arguments: [
      ("/api/v1/watch/pods?limit=5", "/api/v1/pods?watch=true&limit=5"),
      ("/api/v1/watch/nodes/n", "/api/v1/nodes?watch=true&fieldSelector=metadata.name%3Dn&"),
      ("/api/v1/watch/namespaces/ns", "/api/v1/namespaces?watch=true&fieldSelector=metadata.name%3Dns&"),
      (
        "/apis/apps/v1/watch/namespaces/ns/deployments/d",
        "/apis/apps/v1/namespaces/ns/deployments?watch=true&fieldSelector=metadata.name%3Dd&"
      ),
      ("/apis/apps/v1/watch/namespaces/ns/deployments", "/apis/apps/v1/namespaces/ns/deployments?watch=true&"),
      ("/api/v1/watch", "/api/v1/watch"), ("/api/v1/pods", "/api/v1/pods"), ("/healthz", "/healthz"),
    ])
  func watches(_ path: String, _ expected: String) throws {
    #expect(try #require(RequestTarget(path)).withoutWatchPath == RequestTarget(expected))
  }

  @Test("is about one name where the field selector says so")
  func selection() throws {
    func name(_ query: String) throws -> String {
      RequestInfo(method: "GET", target: try #require(RequestTarget("/api/v1/configmaps?\(query)")))
        .selectedName
    }
    #expect(try name("watch=1&fieldSelector=metadata.name%3Dc") == "c")
    #expect(try name("fieldSelector=metadata.name!%3Dc") == "")
    #expect(try name("limit=5") == "")
    let rule = AccessRule(verbs: ["list"], resources: ["configmaps"], names: ["c"])
    for (query, isAllowed) in [("fieldSelector=metadata.name%3Dc", true), ("", false)] {
      let target = try #require(RequestTarget("/api/v1/namespaces/ns/configmaps?\(query)"))
      #expect(rule.allows(RequestInfo(method: "GET", target: target)) == isAllowed)
    }
  }

  @Test(
    "names no resource outside of the API's groups",
    arguments: ["/", "/api", "/apis/apps/v1", "/healthz"])
  func others(_ path: String) throws {
    let info = RequestInfo(method: "GET", target: try #require(RequestTarget(path)))
    #expect(!info.isResource)
    #expect(info.verb == "get")
  }
}

@Suite("The components' rules")
struct ComponentAuthorizerTests {
  private func refusal(
    _ method: String, _ path: String, _ user: String, _ groups: [String] = []
  ) throws -> String? {
    ComponentAuthorizer().refusal(
      of: RequestInfo(method: method, target: try #require(RequestTarget(path))),
      by: UserInfo(name: user, groups: groups))
  }

  @Test("let administrators do everything and strangers discover only")
  func extremes() throws {
    #expect(try refusal("DELETE", "/api/v1/nodes/n", "root", ["system:masters"]) == nil)
    #expect(try refusal("GET", "/apis", "alice") == nil)
    #expect(try refusal("GET", "/metrics", "alice") == "User \"alice\" cannot get path \"/metrics\"")
    #expect(try refusal("GET", "/metrics", "scraper", ["system:monitoring"]) == nil)
    #expect(
      try refusal("GET", "/api/v1/namespaces/a/pods", "alice")
        == "User \"alice\" cannot list resource \"pods\" in API group \"\" in the namespace \"a\"")
    #expect(
      try refusal("PUT", "/apis/apps/v1/namespaces/a/deployments/d/scale", "alice")?
        .contains("\"deployments/scale\" in API group \"apps\"") == true)
  }

  @Test("let a node change itself and no other")
  func nodes() throws {
    let groups = ["system:nodes"]
    #expect(try refusal("PATCH", "/api/v1/nodes/a/status", "system:node:a", groups) == nil)
    #expect(try refusal("PATCH", "/api/v1/nodes/b/status", "system:node:a", groups) != nil)
    #expect(try refusal("DELETE", "/api/v1/nodes/b", "system:node:a", groups) != nil)
    #expect(
      try refusal(
        "PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/a", "system:node:a",
        groups) == nil)
    #expect(
      try refusal(
        "PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/a", "system:node:a",
        groups) != nil)
    for plural in ["networkpolicies", "ingresses", "ingressclasses"] {
      #expect(try refusal("GET", "/apis/networking.k8s.io/v1/\(plural)", "system:node:a", groups) == nil)
      #expect(try refusal("POST", "/apis/networking.k8s.io/v1/\(plural)", "system:node:a", groups) != nil)
    }
    for path in ["authentication.k8s.io/v1/tokenreviews", "authorization.k8s.io/v1/subjectaccessreviews"] {
      #expect(try refusal("POST", "/apis/\(path)", "system:node:a", groups) == nil)
    }
    // The group alone names no node.
    #expect(try refusal("GET", "/api/v1/pods", "system:node:a") != nil)
  }

  @Test("let the scheduler bind, but not create, pods")
  func scheduler() throws {
    let user = "system:kube-scheduler"
    #expect(try refusal("POST", "/api/v1/namespaces/a/pods/p/binding", user) == nil)
    #expect(try refusal("POST", "/api/v1/namespaces/a/pods", user) != nil)
  }

  @Test(
    "let the scheduler do what it does",
    arguments: [
      ("GET", "/api/v1/pods"), ("GET", "/api/v1/pods?watch=true"), ("GET", "/api/v1/nodes?watch=true"),
      ("GET", "/api/v1/namespaces"), ("GET", "/apis/policy/v1/poddisruptionbudgets"),
      ("GET", "/api/v1/persistentvolumeclaims"), ("GET", "/api/v1/persistentvolumes"),
      ("GET", "/apis/storage.k8s.io/v1/storageclasses"), ("PATCH", "/api/v1/namespaces/a/persistentvolumeclaims/c"),
      ("PATCH", "/api/v1/namespaces/a/pods/p/status"), ("DELETE", "/api/v1/namespaces/a/pods/p"),
      ("POST", "/api/v1/namespaces/a/events"), ("PATCH", "/api/v1/namespaces/a/events/e"),
      ("GET", "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler"),
      ("POST", "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"),
      ("PUT", "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler"),
    ])
  func scheduling(_ method: String, _ path: String) throws {
    #expect(try refusal(method, path, "system:kube-scheduler") == nil)
  }

  @Test(
    "keep from the scheduler what it doesn't need",
    arguments: [
      "/api/v1/secrets", "/api/v1/namespaces/a/secrets/s", "/api/v1/configmaps", "/api/v1/serviceaccounts",
      "/api/v1/namespaces/a/pods/p/log", "/apis/certificates.k8s.io/v1/certificatesigningrequests",
    ])
  func secrets(_ path: String) throws {
    #expect(try refusal("GET", path, "system:kube-scheduler") != nil)
    #expect(try refusal("GET", path, "system:kube-controller-manager") == nil)
  }
}
