import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import RequestHandlers

/// An API server that asks webhooks, which are servers of this test.
@Suite("Admission webhooks", .timeLimit(.minutes(2)), .needs("curl"))
struct WebhookTests {
  private let store = MemoryStore()

  /// Runs a server and a webhook.
  private func with(
    _ judge: @escaping WebhookFixture.Judge = { _ in ["allowed": true] },
    _ body: (ServerFixture, APIClient, WebhookFixture) async throws -> Void
  ) async throws {
    let server = try await ServerFixture(store: store, isTimeless: false)
    let webhook = try await WebhookFixture(judge)
    let result: Result<Void, any Error>
    do {
      let client = try APIClient(Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
      try await body(server, client, webhook)
      result = .success(())
    } catch { result = .failure(error) }
    await webhook.stop()
    await server.stop()
    try result.get()
  }

  private func makeConfigMap(_ client: APIClient, _ name: String, namespace: String = "default") async throws {
    try await client.create(.configMaps, namespace: namespace, ["metadata": ["name": Value(name)]])
  }

  /// What a refused write was answered.
  private func refusal(_ write: () async throws -> Void) async throws -> StatusError {
    do { try await write() } catch let error as StatusError { return error }
    throw FixtureError("nothing was refused")
  }

  @Test("that know only v1beta1 are asked in it, and may replace what isn't there")
  func olderReviews() async throws {
    let patch: Value = [["op": "replace", "path": "/data", "value": ["a": "b"]]]
    try await with { _ in
      ["allowed": true, "patch": Value(Base64.encode(patch.json))]
    } _: { _, client, webhook in
      let entry = webhook.entry(about: ["configmaps"], ["admissionReviewVersions": ["v2", "v1beta1"]])
      try await client.create(.mutatingWebhooks, ["metadata": ["name": "m"], "webhooks": [entry]])
      let made = try await client.create(.configMaps, namespace: "default", ["metadata": ["name": "c"]])
      #expect(made["data"] == ["a": "b"])
    }
  }

  @Test("change objects before they are stored, and others see the changes")
  func mutation() async throws {
    let sidecar: Value = [
      "op": "add", "path": "/spec/containers/-", "value": ["name": "sidecar", "image": "busybox"],
    ]
    try await with { request in
      let isThere = request["object"]["spec"]["containers"].elements.count > 1
      return [
        "allowed": true, "patchType": "JSONPatch",
        "patch": Value(Base64.encode((isThere ? [] : [sidecar] as Value).json)),
      ]
    } _: { _, client, webhook in
      let judge = try await WebhookFixture()
      try await client.create(
        .mutatingWebhooks,
        ["metadata": ["name": "m"], "webhooks": [webhook.entry(about: ["pods"], ["reinvocationPolicy": "IfNeeded"])]])
      try await client.create(
        .validatingWebhooks, ["metadata": ["name": "v"], "webhooks": [judge.entry(about: ["pods"])]])
      let pod = try await client.create(
        .pods, namespace: "default",
        ["metadata": ["name": "web"], "spec": ["containers": [["name": "main", "image": "busybox"]]]])
      let added = pod["spec"]["containers"][1]
      #expect(added["name"] == "sidecar")
      #expect(added["imagePullPolicy"] == "Always")
      // The server has added the service account's volume after the webhook, and asked it again because of that.
      #expect(added["volumeMounts"][0]["mountPath"].string == ServiceAccountAdmission.mountPath)
      #expect(webhook.requests.map { $0["object"]["spec"]["containers"].elements.count } == [1, 2])
      #expect(judge.requests.map { $0["object"]["metadata"]["uid"] } == [pod["metadata"]["uid"]])
      await judge.stop()
    }
  }

  @Test("refuse in words that kubectl prints, and warn", .needs("kubectl"))
  func refusal() async throws {
    try await with { request in
      [
        "allowed": Value(request["dryRun"] == true), "warnings": ["this will be remembered"],
        "status": ["message": "not today", "code": 403, "reason": "Forbidden"],
      ]
    } _: { server, client, webhook in
      try await client.create(
        .validatingWebhooks, ["metadata": ["name": "v"], "webhooks": [webhook.entry(about: ["configmaps"])]])
      let manifest = #"{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"c"}}"#
      func create(_ more: String = "") async throws -> Shell.Outcome {
        try await Shell.runApart("kubectl create -f - \(more)", input: manifest, environment: server.environment)
      }
      let refused = try await create()
      #expect(refused.code == 1)
      #expect(refused.output.contains("Warning: this will be remembered\n"))
      #expect(
        refused.output.contains(
          "Error from server (Forbidden): error when creating \"STDIN\": admission webhook \"test.example.com\" denied "
            + "the request: not today\n"))
      let tried = try await create("--dry-run=server")
      #expect(tried.code == 0, "\(tried.output)")
      #expect(webhook.requests.last?["options"]["dryRun"] == ["All"])
      #expect(try await refusal { _ = try await client.get(.configMaps, namespace: "default", name: "c") }.code == 404)
      // One that does more than answer can't be made today, but may be there from before.
      var old = webhook.entry(about: ["configmaps"])
      old["sideEffects"] = "Some"
      let configuration: Value = [
        "kind": "ValidatingWebhookConfiguration", "apiVersion": "admissionregistration.k8s.io/v1",
        "metadata": ["name": "v"], "webhooks": [old],
      ]
      try await store.set("/registry/validatingwebhookconfigurations/v", configuration.jsonString)
      _ = try await client.list(.validatingWebhooks)
      let unsupported = try await create("--dry-run=server")
      #expect(unsupported.output.contains("admission webhook \"test.example.com\" does not support dry run"))
    }
  }

  @Test("that are dead or slow refuse, or don't matter, by their policy")
  func failures() async throws {
    try await with { _ in
      try? await Task.sleep(for: .seconds(20))
      return ["allowed": true]
    } _: { _, client, webhook in
      let gone = WebhookFixture.entry(about: ["secrets"], ["url": "https://127.0.0.1:1/judge"], [:])
      let slow = webhook.entry(about: ["configmaps"], ["name": "slow.example.com", "timeoutSeconds": 1])
      func write(_ policy: Value) async throws -> Value {
        let webhooks = [gone, slow].map { webhook in
          var webhook = webhook
          webhook["failurePolicy"] = policy
          return webhook
        }
        return ["metadata": ["name": Value((policy.string ?? "").lowercased())], "webhooks": .array(webhooks)]
      }
      try await client.create(.validatingWebhooks, write("Fail"))
      let dead = try await refusal {
        try await client.create(.secrets, namespace: "default", ["metadata": ["name": "s"]])
      }
      #expect(dead.code == 500)
      #expect(
        dead.message.hasPrefix(
          "Internal error occurred: failed calling webhook \"test.example.com\": failed to call webhook: Post "
            + "\"https://127.0.0.1:1/judge?timeout=10s\": "))
      let start = ContinuousClock.now
      let late = try await refusal { try await makeConfigMap(client, "c") }
      #expect(ContinuousClock.now - start < .seconds(10))
      #expect(late.message.hasSuffix("/judge?timeout=1s\": context deadline exceeded"))
      try await client.create(.mutatingWebhooks, write("Ignore"))
      try await client.delete(.validatingWebhooks, name: "fail")
      _ = try await client.list(.validatingWebhooks)
      try await client.create(.secrets, namespace: "default", ["metadata": ["name": "s"]])
      try await makeConfigMap(client, "c")
    }
  }

  @Test("that think about one custom kind for long don't keep others waiting, which may get its names")
  func slowness() async throws {
    let (thinking, thought) = AsyncStream.makeStream(of: Void.self)
    try await with { request in
      if request["name"] == "apples.example.com" { for await _ in thinking {} }
      return ["allowed": true]
    } _: { _, client, webhook in
      try await client.create(
        .validatingWebhooks,
        ["metadata": ["name": "v"], "webhooks": [webhook.entry(about: ["customresourcedefinitions"])]])
      let creation = Task {
        try await client.create(.customResourceDefinitions, .definition(ofApplesCalled: "apples"))
      }
      while webhook.requests.isEmpty { try await Task.sleep(for: .milliseconds(10)) }
      let second = try await client.create(.customResourceDefinitions, .definition(ofApplesCalled: "pommes"))
      thought.finish()
      let first = try await creation.value
      #expect(AnyObjectView(second).condition("NamesAccepted")?["status"] == "True")
      #expect(AnyObjectView(first).condition("NamesAccepted")?["status"] == "False")
    }
  }

  @Test("aren't asked if their certificate is from nobody known")
  func strangers() async throws {
    try await with { _ in
      ["allowed": true]
    } _: { _, client, webhook in
      var entry = webhook.entry(about: ["secrets"])
      entry["clientConfig"]["caBundle"] = .null
      try await client.create(.validatingWebhooks, ["metadata": ["name": "v"], "webhooks": [entry]])
      let refused = try await refusal {
        try await client.create(.secrets, namespace: "default", ["metadata": ["name": "s"]])
      }
      #expect(refused.code == 500)
      #expect(
        refused.message.contains(": tls: failed to verify certificate: ") && refused.message.hasSuffix("unknown CA"))
      #expect(webhook.requests.isEmpty)
    }
  }

  @Test("leave namespaces alone that their selector leaves out")
  func namespaces() async throws {
    try await with { _ in
      ["allowed": false]
    } _: { _, client, webhook in
      let selector: Value = ["matchExpressions": [["key": "free", "operator": "DoesNotExist"]]]
      try await client.create(
        .validatingWebhooks,
        [
          "metadata": ["name": "v"],
          "webhooks": [webhook.entry(about: ["configmaps", "namespaces"], ["namespaceSelector": selector])],
        ])
      try await client.create(.namespaces, ["metadata": ["name": "open", "labels": ["free": "yes"]]])
      try await makeConfigMap(client, "c", namespace: "open")
      #expect(webhook.requests.isEmpty)
      let refused = try await refusal { try await makeConfigMap(client, "c") }
      #expect(refused.message == "admission webhook \"test.example.com\" denied the request without explanation")
      let closed = try await refusal {
        try await client.create(.namespaces, ["metadata": ["name": "closed"]])
      }
      #expect(closed.code == 400)
      #expect(webhook.requests.last?["namespace"] == "closed")
    }
  }

  @Test("are asked only where their conditions are true")
  func conditions() async throws {
    try await with { _ in
      ["allowed": false]
    } _: { _, client, webhook in
      let conditions: Value = [
        ["name": "named", "expression": "object.metadata.name != 'free'"],
        ["name": "counted", "expression": "int(object.data.count) > 1"],
        [
          "name": "ordinary",
          "expression": "!authorizer.group('example.com').resource('tricks').check('use').allowed()",
        ],
      ]
      func make(_ name: Value, _ data: Value = [:]) async throws {
        try await client.create(
          .configMaps, namespace: "default", ["metadata": ["name": name], "data": data])
      }
      func configure(_ name: Value, _ conditions: Value, _ policy: Value) async throws {
        let entry = webhook.entry(
          about: ["configmaps"], ["matchConditions": conditions, "failurePolicy": policy])
        try await client.create(
          .validatingWebhooks, ["metadata": ["name": name], "webhooks": [entry]])
        // The server's cache has it then.
        _ = try await client.list(.validatingWebhooks)
      }
      // An administrator may do everything.
      try await configure("all", conditions, "Fail")
      try await make("a", ["count": "2"])
      #expect(webhook.requests.isEmpty)
      try await client.delete(.validatingWebhooks, name: "all")
      try await configure("two", .array(Array(conditions.elements.prefix(2))), "Fail")
      try await make("free")
      try await make("b", ["count": "1"])
      #expect(webhook.requests.isEmpty)
      let refused = try await refusal { try await make("c", ["count": "2"]) }
      #expect(refused.message.hasPrefix("admission webhook \"test.example.com\" denied the request"))
      let unclear = try await refusal { try await make("d", ["other": "1"]) }
      #expect(unclear.code == 403)
      #expect(
        unclear.message
          == "configmaps \"d\" is forbidden: expression 'int(object.data.count) > 1' resulted in error: "
          + "no such key: count")
      try await client.delete(.validatingWebhooks, name: "two")
      try await configure("lax", .array(Array(conditions.elements.prefix(2))), "Ignore")
      try await make("d", ["other": "1"])
      #expect(webhook.requests.count == 1)
    }
  }

  @Test("are found by their Service, and asked about every kind of write")
  func operations() async throws {
    try await with { _, client, webhook in
      let entry = try await webhook.entryOfService(about: ["*/*"], client, store)
      let configuration = try await client.create(
        .validatingWebhooks, ["metadata": ["name": "v"], "webhooks": [entry]])
      var deployment = try await client.create(
        .deployments, namespace: "default",
        [
          "metadata": ["name": "web"],
          "spec": [
            "selector": ["matchLabels": ["a": "b"]],
            "template": [
              "metadata": ["labels": ["a": "b"]], "spec": ["containers": [["name": "main", "image": "busybox"]]],
            ],
          ],
        ])
      deployment["metadata"]["labels"]["c"] = "d"
      try await client.update(.deployments, deployment)
      try await client.patch(
        .deployments, namespace: "default", name: "web", .merge, ["status": ["observedGeneration": 1]],
        subresource: "status")
      try await client.patch(
        .deployments, namespace: "default", name: "web", .merge, ["spec": ["replicas": 2]], subresource: "scale")
      try await client.delete(.deployments, namespace: "default", name: "web")
      // Their own configurations are nobody's business.
      try await client.delete(.validatingWebhooks, name: "v", uid: configuration["metadata"]["uid"].string)
      #expect(
        webhook.operations == [
          "CREATE deployments", "UPDATE deployments", "UPDATE deployments/status", "UPDATE deployments/scale",
          "DELETE deployments",
        ])
      let scale = webhook.requests[3]
      #expect(scale["kind"]["kind"] == "Scale")
      #expect(scale["object"]["spec"]["replicas"] == 2)
      #expect(scale["oldObject"]["spec"]["replicas"] == 1)
      #expect(webhook.requests[4]["oldObject"]["metadata"]["name"] == "web")
    }
  }

  @Test("are asked about bindings, evictions and connections")
  func subresources() async throws {
    try await with { request in
      ["allowed": Value(request["operation"] != "CONNECT")]
    } _: { _, client, webhook in
      try await client.create(
        .pods, namespace: "default",
        ["metadata": ["name": "web"], "spec": ["containers": [["name": "main", "image": "busybox"]]]])
      try await client.create(
        .validatingWebhooks, ["metadata": ["name": "v"], "webhooks": [webhook.entry(about: ["pods/*"])]])
      try await client.create(
        .pods, namespace: "default", ["metadata": ["name": "web"], "target": ["kind": "Node", "name": "node-1"]],
        name: "web", subresource: "binding")
      let connection = try await client.text("/api/v1/namespaces/default/pods/web/exec?command=id&stdout=1")
      #expect(connection.status == 400 && connection.text.contains("admission webhook"))
      #expect(
        webhook.requests.last?["object"]
          == ["kind": "PodExecOptions", "apiVersion": "v1", "stdout": true, "command": ["id"]])
      try await client.create(
        .pods, namespace: "default", ["metadata": ["name": "web"]], name: "web", subresource: "eviction")
      #expect(webhook.operations == ["CREATE pods/binding", "CONNECT pods/exec", "CREATE pods/eviction"])
    }
  }
}
