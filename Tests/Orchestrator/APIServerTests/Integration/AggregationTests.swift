import HTTP1Client
import HTTPServer
import KubeAPI
import KubeClient
import KubeKinds
import Synchronization
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// An API server in front of another one, which serves a group of its own.
@Suite("Servers of other groups", .timeLimit(.minutes(2)), .needs("curl"))
struct AggregationTests {
  private static let path = "/apis/birds.example.com/v1"

  /// What the other server says of itself, and its one resource.
  private static let answers: [String: Value] = [
    path: [
      "kind": "APIResourceList", "apiVersion": "v1", "groupVersion": "birds.example.com/v1",
      "resources": [
        [
          "name": "swifts", "singularName": "swift", "namespaced": true, "kind": "Swift",
          "verbs": ["get", "list"],
        ]
      ],
    ],
    "\(path)/namespaces/default/swifts/common": [
      "kind": "Swift", "apiVersion": "birds.example.com/v1",
      "metadata": ["name": "common", "namespace": "default"],
    ],
    "/openapi/v3": [
      "paths": ["apis/birds.example.com/v1": ["serverRelativeURL": Value("/openapi/v3\(path)?hash=1")], "version": [:]]
    ],
    "/openapi/v3\(path)": ["openapi": "3.0.0", "info": ["title": "Birds"]],
    "/openapi/v2": [
      "paths": ["\(path)/swifts": [:], "/version": [:]],
      "definitions": [
        "com.example.birds.Swift": ["type": "object"], "io.k8s.api.core.v1.Pod": ["type": "string"],
      ],
    ],
  ]

  private func until(_ isDone: () async throws -> Bool) async throws {
    for _ in 0..<200 {
      if try await isDone() { return }
      try await Task.sleep(for: .milliseconds(50))
    }
    throw FixtureError("it never came to that")
  }

  @Test(
    "answer through this one, which tells them who asks",
    .needs("kubectl"))
  func requests() async throws { try await withServers(check) }

  @Test("get requests only while their APIService is available, which follows their endpoints")
  func availability() async throws {
    let hasDiscovery = Mutex(false)
    let isUp: @Sendable () -> Bool = { hasDiscovery.withLock { $0 } }
    try await withServers(hasDiscovery: isUp) { server, store, other in
      let client = try APIClient(Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
      let (name, bird) = ("v1.birds.example.com", Self.path + "/namespaces/default/swifts/common")
      let status = { try await client.text(bird).status }
      let conditions = { try await client.get(Self.services, name: name)["status"]["conditions"] }
      func place(_ endpoints: Value) async throws {
        try await store.place(endpoints, at: ["name": "tls", "port": Value(other.port)], of: ExtensionFixture.service)
      }
      func discovered() async throws -> Value {
        let accept: String = "-H 'Accept: application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'"
        let groups: [Value] = try Value(json: await server.ask("/apis", accept).body)["items"].elements
        return groups.first { $0["metadata"]["name"] == "birds.example.com" }?["versions"][0] ?? .null
      }
      try await register(other, client, store)
      try await until { try await status() != 404 }
      #expect(try await discovered()["freshness"] == "Stale")
      #expect(try await status() == 503)
      #expect(other.requests.allSatisfy { $0.target.path == Self.path })
      hasDiscovery.withLock { $0 = true }
      try await until { try await status() == 200 }
      #expect(try await conditions()[0]["message"] == "all checks passed")
      #expect(try await discovered()["resources"][0]["resource"] == "swifts")
      #expect(other.requests.last { $0.target.path == bird }?.fields["X-Forwarded-For"]?.hasSuffix("127.0.0.1") == true)
      #expect(try await client.text(Self.path + "/namespaces/default/swifts/moved").status == 502)

      // Somebody else's verdict is checked, and other conditions stay.
      let written: Value = [["type": "Available", "status": "False"], ["type": "Other", "status": "True"]]
      try await client.patch(
        Self.services, name: name, .merge, ["status": ["conditions": written]], subresource: "status")
      try await until { try await conditions().elements.map { $0["status"] } == ["True", "True"] }
      // Past the check that follows each change of the condition: only the watch is left to notice.
      try await Task.sleep(for: APIServiceKeeper.Limits.retry * 1.5)
      try await place([])
      try await until { try await conditions()[0]["reason"] == "MissingEndpoints" }
      try await until { try await discovered()["freshness"] == "Stale" }
      try await place([["addresses": ["127.0.0.1"]]])
      try await until { try await conditions()[0]["reason"] == "Passed" }
      try await store.set("/registry/endpointslices/default/\(ExtensionFixture.service)-1", nil)
      try await until { try await conditions()[0]["reason"] == "EndpointsNotFound" }
    }
  }

  private func withServers(
    hasDiscovery: @escaping @Sendable () -> Bool = { true },
    _ check: (ServerFixture, MemoryStore, ExtensionFixture) async throws -> Void
  ) async throws {
    let store = MemoryStore()
    let server = try await ServerFixture(store: store, isTimeless: false)
    let proxy = try ClusterPKI(directory: server.directory.path).frontProxy()
    let other = try await ExtensionFixture(clientAuthority: proxy.authorityPEM) { request in
      request.target.path != Self.path || hasDiscovery() ? Self.answers[request.target.path] : nil
    }
    let result: Result<Void, any Error>
    do {
      try await check(server, store, other)
      result = .success(())
    } catch { result = .failure(error) }
    await other.stop()
    await server.stop()
    try result.get()
  }

  private static let services = ResourceType(
    GroupVersionKind(group: APIServiceView.group, version: "v1", kind: "APIService"),
    plural: "apiservices", isNamespaced: false)

  private func register(_ other: ExtensionFixture, _ client: APIClient, _ store: MemoryStore) async throws {
    let service = try await other.makeService(client, store)
    try await client.create(
      Self.services,
      [
        "metadata": ["name": "v1.birds.example.com"],
        "spec": [
          "group": "birds.example.com", "version": "v1", "groupPriorityMinimum": 100,
          "versionPriority": 10, "caBundle": Value(other.authority), "service": service,
        ],
      ])
  }

  private func check(
    _ server: ServerFixture, _ store: MemoryStore, _ other: ExtensionFixture
  ) async throws {
    let client = try APIClient(
      Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
    try await register(other, client, store)
    try await until { try await client.text(Self.path).status == 200 }
    try await checkDocuments(client)
    let greeting = try await Shell.runApart(
      "curl -sk -i --http1.1 --max-time 20 -H 'Connection: Upgrade' -H 'Upgrade: greeting' "
        + "-H \"Authorization: Bearer $(cat \(server.directory.path)/pki/admin.token)\" "
        + "'https://127.0.0.1:\(server.port)\(Self.path)/namespaces/default/swifts/common/call'")
    #expect(greeting.output.hasPrefix("HTTP/1.1 101 "))
    #expect(greeting.output.hasSuffix("\r\n\r\nhello"))
    #expect(other.requests.last?.fields["X-Remote-User"] != nil)
    let outcome = try await Shell.runApart(
      "kubectl get swifts common -o name --as=jane --as-group=keepers",
      environment: server.environment)
    // Nobody has given her anything.
    #expect(outcome.output.contains("cannot get resource \"swifts\" in API group"))
    let answer = try await Shell.runApart(
      "kubectl get swifts common -o name", environment: server.environment)
    #expect(answer.output == "swift.birds.example.com/common\n")
    // Whether it is there is asked all the time.
    let place = "\(Self.path)/namespaces/default/swifts/common"
    let last = try #require(other.requests.last { $0.target.path == place })
    #expect(last.fields["X-Remote-User"] == "kubernetes-admin")
    #expect(last.fields.values(of: "X-Remote-Group") == ["system:masters", "system:authenticated"])
    #expect(!last.fields.contains("Authorization"))
    let certificate = try #require(last.connection.clientCertificate)
    #expect(Authenticator.subject(of: certificate)?.name == ClusterPKI.frontProxyName)
    // One whose Service is gone is told to be unavailable, and isn't asked.
    try await client.delete(.services, namespace: "default", name: ExtensionFixture.service)
    try await until { try await client.text("\(Self.path)/swifts").text.contains("ServiceNotFound") }
  }

  /// The other server's OpenAPI documents stand among this one's.
  private func checkDocuments(_ client: APIClient) async throws {
    func document(_ path: String) async throws -> Value {
      try Value(json: Array(try await client.text(path).text.utf8))
    }
    let index = try await document("/openapi/v3")
    let place = index["paths"]["apis/birds.example.com/v1"]["serverRelativeURL"].string
    #expect(place == "/openapi/v3\(Self.path)?hash=1")
    #expect(index["paths"].has("api/v1"))
    #expect(!index["paths"].has("version"))
    #expect(try await document("/openapi/v3\(Self.path)?hash=1")["info"]["title"] == "Birds")
    let second = try await document("/openapi/v2")
    #expect(second["paths"].has("\(Self.path)/swifts"))
    #expect(!second["paths"].has("/version"))
    #expect(second["definitions"]["com.example.birds.Swift"]["type"] == "object")
    // Both have it; this server's own counts.
    #expect(second["definitions"]["io.k8s.api.core.v1.Pod"]["type"] == "object")
  }

  @Test("have less time for their discovery document than for other requests")
  func timeouts() throws {
    let paths: [String] = [Self.path, Self.path + "/swifts", "/openapi/v3" + Self.path]
    let timeouts: [Duration] = paths.compactMap { RequestTarget($0) }.map { Aggregation.timeout(of: $0) }
    #expect(timeouts == [.seconds(5), .seconds(60), .seconds(60)])
  }

  @Test("get what a client sent, but not what it claims to be")
  func headers() throws {
    let request = HTTPRequest(
      method: "GET", target: try #require(RequestTarget("/apis/a.b/v1/a%2Fb?limit=1&x=%20")),
      fields: [
        "Accept": "application/json", "Authorization": "Bearer secret", "X-Remote-User": "root",
        "Connection": "keep-alive", "Host": "here", "Impersonate-User": "root",
      ], body: [],
      connection: ConnectionFacts(peerAddress: "", isSecure: true, clientCertificate: nil))
    let forwarded = Aggregation.forwarded(
      request, of: UserInfo(name: "jane", uid: "7", groups: ["a", "b"], extra: ["x/y": ["1"]]))
    #expect(forwarded.target == "/apis/a.b/v1/a%2Fb?limit=1&x=%20")
    #expect(
      forwarded.headers.map { "\($0.name): \($0.value)" } == [
        "accept: application/json", "x-forwarded-proto: https", "x-forwarded-uri: /apis/a.b/v1/a%2Fb",
        "x-forwarded-host: here",
        "x-remote-user: jane", "x-remote-uid: 7", "x-remote-group: a", "x-remote-group: b", "x-remote-extra-x%2Fy: 1",
      ])
  }
}

@Suite("APIServices", .needs("curl"))
struct APIServiceTests {
  @Test("say in which order clients prefer this server's groups")
  func local() {
    let core = APIServiceView.local(GroupVersion(group: "", version: "v1"), isCustom: false)
    #expect(core["metadata"]["name"] == "v1.")
    #expect(!core["spec"].has("group"))
    let custom = APIServiceView.local(GroupVersion(group: "a.b", version: "v1"), isCustom: true)
    #expect(custom["metadata"]["labels"] == ["kube-aggregator.kubernetes.io/automanaged": "true"])
    #expect(custom["spec"]["groupPriorityMinimum"] == 1000)
  }
}
