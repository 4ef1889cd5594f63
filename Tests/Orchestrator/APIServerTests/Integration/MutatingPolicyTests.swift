import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import RequestHandlers

/// The expected objects and texts are those of kube-apiserver 1.34.
@Suite("Mutating admission policies", .timeLimit(.minutes(2)), .needs("curl"))
struct MutatingPolicyTests {
  private static func configuration(_ expression: String) -> Value {
    ["patchType": "ApplyConfiguration", "applyConfiguration": ["expression": Value(expression)]]
  }

  private static func patch(_ operations: String...) -> Value {
    let list = operations.map { "JSONPatch{\($0)}" }.joined(separator: ", ")
    return ["patchType": "JSONPatch", "jsonPatch": ["expression": Value("[\(list)]")]]
  }

  private static func label(_ key: String, _ value: String = "'1'") -> Value {
    configuration("Object{metadata: Object.metadata{labels: {\(key): \(value)}}}")
  }

  /// Makes a policy and a binding for pods whose label `case` is the name up to a dot.
  private func make(
    _ name: String, _ mutations: Value, _ client: APIClient, policy: Value = [:], binding: Value = [:]
  ) async throws {
    let rule: Value = ["operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]]
    let selector: Value = ["matchLabels": ["case": Value(String(name.prefix { $0 != "." }))]]
    var (spec, place) = (policy, binding)
    spec["mutations"] = mutations
    spec.setDefault("matchConstraints", to: ["resourceRules": [rule], "objectSelector": selector])
    spec.setDefault("reinvocationPolicy", to: "Never")
    place["policyName"] = Value(name)
    try await client.create(.mutatingPolicies, ["metadata": ["name": Value(name)], "spec": spec])
    try await client.create(.mutatingPolicyBindings, ["metadata": ["name": Value(name)], "spec": place])
  }

  private func makePod(_ name: Value, _ client: APIClient) async throws -> Value {
    try await client.create(
      .pods, namespace: "default",
      [
        "metadata": ["name": name, "labels": ["case": name]], "spec": ["containers": [["name": "main", "image": "i"]]],
      ])
  }

  private func refusal(_ write: () async throws -> Void) async -> String {
    do { try await write() } catch { return (error as? StatusError).map { "\($0.code) \($0.message)" } ?? "\(error)" }
    return "nothing was refused"
  }

  /// All cases share one server, which takes longer to start than they take to run.
  @Test func changeObjects() async throws {
    let server = try await ServerFixture(store: MemoryStore(), isTimeless: false)
    do {
      let client = try APIClient(Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
      try await mutationsSeeEachOther(client)
      try await parametersAndConditions(client)
      try await failures(client)
      try await connections(client)
      try await secondRound(client)
      await invalidPolicies(client)
    } catch { Issue.record(error) }
    await server.stop()
  }

  @Test func `are the same objects at v1 and v1beta1`() async throws {
    try await ServerFixture.with(version: .newest) { _, client in
      try await make("old", [Self.label("'a'")], client)
      for beta in [ResourceType.mutatingPolicies, .mutatingPolicyBindings] {
        let kind = GroupVersionKind(group: beta.kind.group, version: "v1", kind: beta.kind.kind)
        let type = ResourceType(kind, plural: beta.plural, isNamespaced: false)
        var object = try await client.get(type, name: "old")
        try await client.delete(type, name: "old")
        object["metadata"] = ["name": "old"]
        let revision = AnyObjectView(try await client.create(type, object)).resourceVersion
        let patched = try await client.patch(type, name: "old", .merge, ["metadata": ["labels": ["patched": "true"]]])
        #expect(try await client.update(type, patched)["apiVersion"].string == kind.apiVersion)
        #expect(try await client.list(beta, labelSelector: "patched")["items"][0]["spec"] == object["spec"])
        let events = try await client.text(
          "/apis/\(kind.apiVersion)/\(type.plural)?watch=1&timeoutSeconds=1&resourceVersion=\(revision)")
        #expect(events.text.contains("MODIFIED") && !events.text.contains("v1beta1"))
      }
      #expect(try await makePod("old", client)["metadata"]["labels"]["a"] == "1")
    }
  }

  private func mutationsSeeEachOther(_ client: APIClient) async throws {
    let mutations: Value = [
      Self.configuration("Object{spec: Object.spec{containers: [Object.spec.containers{name: 'side', image: 'i'}]}}"),
      Self.patch("op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('a.b/pull'), value: variables.pull"),
      Self.patch("op: 'test', path: '/metadata/name', value: 'other'", "op: 'remove', path: '/spec'"),
    ]
    let variables: Value = [["name": "pull", "expression": "object.spec.containers[1].imagePullPolicy"]]
    try await make("side", mutations, client, policy: ["variables": variables])
    let pod = try await makePod("side", client)
    #expect(pod["spec"]["containers"].elements.map { $0["name"] } == ["main", "side"])
    #expect(pod["metadata"]["labels"] == ["case": "side", "a.b/pull": "Always"])
    try await client.delete(.pods, namespace: "default", name: "side")
  }

  /// The texts for a wrong type and a wrong kind are Martlet's own.
  private func connections(_ client: APIClient) async throws {
    let cases: [(name: String, mutation: Value, status: Int, text: String)] = [
      ("redirected", Self.patch("op: 'add', path: '/container', value: 'audit'"), 400, "container audit"),
      ("unknown", Self.patch("op: 'add', path: '/x', value: 1"), 500, "strict decoding error"),
      ("mistyped", Self.patch("op: 'add', path: '/command', value: 'x'"), 500, "of type []string"),
      ("kind", Self.patch("op: 'add', path: '/kind', value: 'Pod'"), 500, "no PodExecOptions"),
      ("applied", Self.configuration("Object{container: 'x'}"), 403, "no corresponding type for /v1, Kind=PodExec"),
    ]
    try await client.create(.pods, namespace: "default", LaggingControllerTests().pod(["name": "shell"], node: "n"))
    let rule: Value = ["operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods/exec"]]
    for (name, mutation, status, text) in cases {
      var policy: Value = ["matchConstraints": ["resourceRules": [rule]]]
      policy["matchConditions"] = [["name": "case", "expression": Value("object.command == ['\(name)']")]]
      try await make("exec.\(name)", [mutation], client, policy: policy)
      let answer = try await client.text("/api/v1/namespaces/default/pods/shell/exec?stdout=1&command=\(name)")
      #expect(answer.status == status && answer.text.contains(text), "\(answer)")
    }
  }

  private func parametersAndConditions(_ client: APIClient) async throws {
    for name in ["one", "two", "off"] as [Value] {
      try await client.create(.configMaps, namespace: "default", ["metadata": ["name": name, "labels": ["use": "y"]]])
    }
    let kind: Value = ["apiVersion": "v1", "kind": "ConfigMap"]
    try await make(
      "each", [Self.label("params.metadata.name", "namespaceObject.metadata.name")], client,
      policy: ["paramKind": kind, "matchConditions": [["name": "on", "expression": "params.metadata.name != 'off'"]]],
      binding: ["paramRef": ["selector": ["matchLabels": ["use": "y"]], "parameterNotFoundAction": "Deny"]])
    let pod = try await makePod("each", client)
    #expect(pod["metadata"]["labels"] == ["case": "each", "one": "default", "two": "default"])

    try await make(
      "none", [Self.label("'a'")], client, policy: ["paramKind": kind],
      binding: ["paramRef": ["name": "missing", "parameterNotFoundAction": "Deny"]])
    let text = await refusal { _ = try await makePod("none", client) }
    #expect(text.hasPrefix("403 policy 'none' with binding 'none' denied request: failed to configure binding: no "))
  }

  private func failures(_ client: APIClient) async throws {
    let atomic = Self.configuration("Object{spec: Object.spec{tolerations: []}}")
    let cases: [(name: String, mutation: Value, why: String)] = [
      ("atomic", atomic, "may not mutate atomic arrays, maps or structs: .spec.tolerations"),
      ("type", Self.configuration("Object{spec: Object.status{}}"), "\"Object.status\", expected \"Object.spec\""),
      ("key", Self.label("'a'", "object.nothing"), "resulted in error: no such key: nothing"),
      ("path", Self.patch("op: 'remove', path: '/a'"), "denied request: JSON Patch: error in remove for path: '/a'"),
      ("field", Self.patch("op: 'add', path: '/spec/a', value: 1"), "strict decoding error: unknown field \"spec.a\""),
    ]
    for (name, mutation, why) in cases {
      try await make(name, [mutation], client)
      let text = await refusal { _ = try await makePod(Value(name), client) }
      #expect(text.hasPrefix(name == "field" ? "500" : "403") && text.contains(why), "\(text)")
    }
    try await make("ignored", [atomic, Self.label("'a'")], client, policy: ["failurePolicy": "Ignore"])
    #expect(try await makePod("ignored", client)["metadata"]["labels"]["a"] == "1")
  }

  private func secondRound(_ client: APIClient) async throws {
    func counter(_ key: String) -> Value {
      Self.label("'\(key)'", "object.metadata.labels[?'\(key)'].orValue('') + 'x'")
    }
    let patch: Value = [["op": "add", "path": "/spec/hostname", "value": "hooked"]]
    let webhook = try await WebhookFixture { _ in
      ["allowed": true, "patchType": "JSONPatch", "patch": Value(Base64.encode(patch.json))]
    }
    try await client.create(
      .mutatingWebhooks, ["metadata": ["name": "m"], "webhooks": [webhook.entry(about: ["pods"])]])
    try await make(
      "round.a", [counter("twice"), Self.label("'host'", "object.spec.?hostname.orValue('')")], client,
      policy: ["reinvocationPolicy": "IfNeeded"])
    try await make("round.b", [counter("once")], client)
    let pod = try await makePod("round", client)
    await webhook.stop()
    #expect(pod["metadata"]["labels"] == ["case": "round", "twice": "xx", "once": "x", "host": "hooked"])
    #expect(webhook.requests.map { $0["object"]["metadata"]["labels"]["twice"] } == ["x"])
  }

  private func invalidPolicies(_ client: APIClient) async {
    let cases: [(mutations: Value, why: String)] = [
      ([], "spec.mutations: Required value: mutations must contain at least one item"),
      ([["patchType": "JSONPatch"]], "jsonPatch: Required value: must be specified when patchType is JSONPatch"),
      ([Self.configuration("object")], "must evaluate to Object but got dyn"),
      ([Self.patch("op: 1")], "expected type of field 'op' is 'string' but provided type is 'int'"),
    ]
    for (mutations, why) in cases {
      let text = await refusal { try await make("invalid", mutations, client) }
      #expect(text.hasPrefix("422") && text.contains(why), "\(text)")
    }
  }
}
