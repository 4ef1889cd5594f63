import KubeAPI
import KubeClient
import PKI
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// Creates and updates take the same steps, in kube-apiserver's order.
@Suite("The write pipeline", .timeLimit(.minutes(2)), .needs("curl"))
struct WritePipelineTests {
  /// Runs a server with one mutating webhook on `resources`. Its Services have six node ports.
  private func withServer(
    mutating resources: Value, by patch: @escaping @Sendable (_ request: Value) -> Value,
    _ body: (ServerFixture, APIClient, WebhookFixture) async throws -> Void
  ) async throws {
    let server = try await ServerFixture(store: MemoryStore(), isTimeless: false) { $0.servicePorts = 30_000...30_005 }
    let webhook = try await WebhookFixture { request in
      ["allowed": true, "patchType": "JSONPatch", "patch": Value(Base64.encode(patch(request).json))]
    }
    var failure: (any Error)?
    do {
      let admin = try client(of: server, "kubeconfig")
      try await admin.create(
        .mutatingWebhooks, ["metadata": ["name": "m"], "webhooks": [webhook.entry(about: resources)]])
      try await body(server, admin, webhook)
    } catch { failure = error }
    await webhook.stop()
    await server.stop()
    if let failure { throw failure }
  }

  private func client(of server: ServerFixture, _ kubeconfig: String) throws -> APIClient {
    try APIClient(Kubeconfig(path: "\(server.directory.path)/\(kubeconfig)"), userAgent: "test")
  }

  /// The fields of an object's only field manager. The client drops managedFields from objects, so this reads the text.
  private func managedFields(of object: Value, _ type: ResourceType, _ client: APIClient) async throws -> Value {
    let metadata = object["metadata"]
    let path = type.path(namespace: metadata["namespace"].string, name: metadata["name"].string ?? "")
    let text = try await client.text(path).text
    let entries = try Value(json: Array(text.utf8))["metadata"]["managedFields"].elements
    #expect(entries.count == 1)
    return try #require(entries.first)["fieldsV1"]
  }

  private func service(_ name: String, type: String) -> Value {
    ["metadata": ["name": Value(name)], "spec": ["type": Value(type), "ports": [["port": 80]]]]
  }

  @Test("gives the client no field that a webhook added, at a create or an update")
  func fieldsOfWebhooks() async throws {
    try await withServer(mutating: ["configmaps"]) { request in
      [["op": "add", "path": Value("/data/\(request["operation"].string ?? "")"), "value": "webhook"]]
    } _: { _, admin, _ in
      try await admin.create(.configMaps, namespace: "default", ["metadata": ["name": "c"], "data": ["a": "1"]])
      let map = try await admin.patch(.configMaps, namespace: "default", name: "c", .merge, ["data": ["b": "2"]])
      #expect(map["data"] == ["a": "1", "b": "2", "CREATE": "webhook", "UPDATE": "webhook"])
      let owned = try await managedFields(of: map, .configMaps, admin)["f:data"]
      #expect(owned.has("f:a") && owned.has("f:b"))
      #expect(!owned.has("f:CREATE") && !owned.has("f:UPDATE"))
    }
  }

  @Test("gives the client no node port that the server chose, at a create or an update")
  func fieldsOfAllocator() async throws {
    try await withServer(mutating: ["configmaps"]) { _ in
      []
    } _: { _, admin, _ in
      let created = try await admin.create(.services, namespace: "default", service("a", type: "NodePort"))
      try await admin.create(.services, namespace: "default", service("b", type: "ClusterIP"))
      let updated = try await admin.patch(
        .services, namespace: "default", name: "b", .merge, ["spec": ["type": "NodePort"]])
      for service in [created, updated] {
        #expect(service["spec"]["ports"][0]["nodePort"].integer != nil)
        let owned = try await managedFields(of: service, .services, admin)
        #expect(owned["f:spec"].has("f:type"))
        #expect(!owned.jsonString.contains("f:nodePort"))
      }
    }
  }

  @Test("calls a mutating webhook once, however often a chosen node port is taken")
  func collisions() async throws {
    try await withServer(mutating: ["services"]) { _ in
      []
    } _: { _, admin, webhook in
      // Six random choices among six ports collide in 98 of 100 runs.
      var ports: Set<Int64?> = []
      for number in 0..<6 {
        let created = try await admin.create(.services, namespace: "default", service("s\(number)", type: "NodePort"))
        ports.insert(created["spec"]["ports"][0]["nodePort"].integer)
      }
      #expect(ports.count == 6)
      #expect(webhook.requests.count == 6)
    }
  }

  @Test("restricts what a node sends, and not what a webhook adds, at a create or an update")
  func nodeRestriction() async throws {
    let label = "node-restriction.kubernetes.io/last"
    try await withServer(mutating: ["nodes"]) { request in
      [["op": "add", "path": "/metadata/labels/node-restriction.kubernetes.io~1last", "value": request["operation"]]]
    } _: { server, _, webhook in
      let kubelet = try client(of: server, "node-node-1.kubeconfig")
      let created = try await kubelet.create(.nodes, ["metadata": ["name": "node-1", "labels": ["a": "1"]]])
      #expect(created["metadata"]["labels"][label] == "CREATE")
      var node = try await kubelet.patch(.nodes, name: "node-1", .merge, ["metadata": ["labels": ["a": "2"]]])
      #expect(node["metadata"]["labels"][label] == "UPDATE")

      node["spec"]["taints"] = .null
      let refusal = await #expect(throws: StatusError.self) { try await kubelet.update(.nodes, node) }
      #expect(refusal?.code == 403)
      #expect(webhook.operations == ["CREATE nodes", "UPDATE nodes"])
      let viaStatus = await #expect(throws: StatusError.self) {
        try await kubelet.update(.nodes, node, subresource: "status")
      }
      #expect(viaStatus?.code == 403)
    }
  }

  @Test("sets the requester of a certificate after the webhooks")
  func requester() async throws {
    try await withServer(mutating: ["certificatesigningrequests"]) { _ in
      [["op": "add", "path": "/spec/username", "value": "other"]]
    } _: { _, admin, webhook in
      let pem = try SigningRequest.make(commonName: "ann", organizations: []).request
      let spec: Value = [
        "request": Value(Base64.encode(pem.utf8)), "usages": ["client auth"],
        "signerName": "example.com/signer",
      ]
      let request = try await admin.create(.certificateSigningRequests, ["metadata": ["name": "r"], "spec": spec])
      #expect(webhook.requests.count == 1)
      #expect(request["spec"]["username"] == "kubernetes-admin")
      let owned = try await managedFields(of: request, .certificateSigningRequests, admin)["f:spec"]
      #expect(owned.has("f:signerName") && !owned.has("f:username"))
    }
  }
}
