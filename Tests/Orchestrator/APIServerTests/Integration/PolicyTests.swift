import KubeAPI
import KubeClient
import KubeSchema
import TestKit
import Testing

@testable import KubeKinds
@testable import RequestHandlers

/// An API server with policies; what kubectl shows of them is in `Golden/policies.txt`.
@Suite("Admission policies of a server", .timeLimit(.minutes(2)), .needs("curl"))
struct PolicyTests {
  private func with(_ body: (APIClient) async throws -> Void) async throws {
    let server = try await ServerFixture(store: MemoryStore(), isTimeless: false)
    let result: Result<Void, any Error>
    do {
      try await body(
        APIClient(Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test"))
      result = .success(())
    } catch { result = .failure(error) }
    await server.stop()
    try result.get()
  }

  /// A policy for all writes of some resources, and a binding of the same name.
  private func make(
    _ name: Value, about resources: Value, _ expression: Value, _ client: APIClient,
    policy: Value = [:], binding: Value = [:]
  ) async throws {
    var spec: Value = [
      "matchConstraints": [
        "resourceRules": [
          [
            "operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": resources,
          ]
        ]
      ],
      "validations": [["expression": expression]],
    ]
    for member in policy.members { spec[member.key] = member.value }
    try await client.create(.policies, ["metadata": ["name": name], "spec": spec])
    var place: Value = ["policyName": name, "validationActions": ["Deny"]]
    for member in binding.members { place[member.key] = member.value }
    try await client.create(.policyBindings, ["metadata": ["name": name], "spec": place])
    // The server's cache has them then.
    _ = try await client.list(.policies)
    _ = try await client.list(.policyBindings)
  }

  /// What a refused write was answered.
  private func refusal(_ write: () async throws -> Void) async throws -> StatusError {
    do { try await write() } catch let error as StatusError { return error }
    throw FixtureError("nothing was refused")
  }

  private func makeConfigMap(
    _ client: APIClient, _ name: Value, _ data: Value = [:], namespace: String = "default"
  ) async throws {
    try await client.create(
      .configMaps, namespace: namespace, ["metadata": ["name": name], "data": data])
  }

  @Test("know time zones by their names") func timeZones() async throws {
    try await with { client in
      try await make("noon", about: ["configmaps"], "timestamp(object.data.at).getHours('Europe/Berlin') == 12", client)
      try await makeConfigMap(client, "summer", ["at": "2024-07-01T10:00:00Z"])
      _ = try await refusal { try await makeConfigMap(client, "winter", ["at": "2024-01-01T10:00:00Z"]) }
    }
  }

  @Test("judge creations, changes and deletions") func operations() async throws {
    try await with { client in
      try await make(
        "keep", about: ["configmaps"],
        "request.operation != 'DELETE' || !('keep' in oldObject.data)", client)
      try await makeConfigMap(client, "a", ["keep": "1"])
      try await makeConfigMap(client, "b", ["drop": "1"])
      let refused = try await refusal {
        try await client.delete(.configMaps, namespace: "default", name: "a")
      }
      #expect(refused.code == 422)
      #expect(refused.reason == .invalid)
      let text =
        "ValidatingAdmissionPolicy 'keep' with binding 'keep' denied request: failed expression: "
        + "request.operation != 'DELETE' || !('keep' in oldObject.data)"
      #expect(refused.message == "configmaps \"a\" is forbidden: \(text)")
      #expect(refused.details?.causes.map(\.message) == [text])
      try await client.delete(.configMaps, namespace: "default", name: "b")
    }
  }

  @Test("apply where their binding says, and see the namespace") func places() async throws {
    try await with { client in
      for stage in ["test", "production"] as [Value] {
        try await client.create(
          .namespaces, ["metadata": ["name": stage, "labels": ["stage": stage]]])
      }
      try await make(
        "stage", about: ["configmaps"], "namespaceObject.metadata.labels.stage != 'production'",
        client,
        binding: [
          "matchResources": [
            "namespaceSelector": ["matchExpressions": [["key": "stage", "operator": "Exists"]]],
            "excludeResourceRules": [
              [
                "operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"],
                "resources": ["configmaps"], "resourceNames": ["free"],
              ]
            ],
          ]
        ])
      try await makeConfigMap(client, "a")
      try await makeConfigMap(client, "a", namespace: "test")
      try await makeConfigMap(client, "free", namespace: "production")
      _ = try await refusal { try await makeConfigMap(client, "a", namespace: "production") }
    }
  }

  @Test("judge by each of their parameters") func parameters() async throws {
    try await with { client in
      for (name, word) in [("one", "bad"), ("two", "worse")] as [(Value, Value)] {
        try await client.create(
          .configMaps, namespace: "default",
          ["metadata": ["name": name, "labels": ["words": "yes"]], "data": ["word": word]])
      }
      try await make(
        "words", about: ["secrets"], "object.metadata.name != params.data.word", client,
        policy: ["paramKind": ["apiVersion": "v1", "kind": "ConfigMap"]],
        binding: [
          "paramRef": [
            "selector": ["matchLabels": ["words": "yes"]], "parameterNotFoundAction": "Allow",
          ]
        ])
      func makeSecret(_ name: Value, in namespace: String = "default") async throws {
        try await client.create(.secrets, namespace: namespace, ["metadata": ["name": name]])
      }
      for name in ["bad", "worse"] as [Value] {
        _ = try await refusal { try await makeSecret(name) }
      }
      try await makeSecret("good")
      // The parameters are those of the object's namespace; there are none.
      try await makeSecret("bad", in: "kube-system")
    }
  }

  @Test("deny where they fail, unless that doesn't matter") func failures() async throws {
    try await with { client in
      let kind: Value = ["apiVersion": "example.com/v1", "kind": "Nothing"]
      try await make(
        "lax", about: ["configmaps"], "object.nothing == 1", client,
        policy: ["failurePolicy": "Ignore"])
      try await makeConfigMap(client, "a")
      try await make("strict", about: ["configmaps"], "object.nothing == 1", client)
      let unclear = try await refusal { try await makeConfigMap(client, "b") }
      #expect(
        unclear.message.hasSuffix(
          "expression 'object.nothing == 1' resulted in error: no such key: nothing"))
      try await make("lost", about: ["secrets"], "true", client, policy: ["paramKind": kind])
      let lost = try await refusal {
        try await client.create(.secrets, namespace: "default", ["metadata": ["name": "a"]])
      }
      #expect(
        lost.message
          == "secrets \"a\" is forbidden: ValidatingAdmissionPolicy 'lost' denied request: failed to configure "
          + "policy: failed to find resource referenced by paramKind: 'example.com/v1, Kind=Nothing'"
      )
    }
  }
}

extension ResourceType {
  static let policies = policy("ValidatingAdmissionPolicy", "validatingadmissionpolicies")
  static let policyBindings = policy(
    "ValidatingAdmissionPolicyBinding", "validatingadmissionpolicybindings")

  static let mutatingPolicies = policy("MutatingAdmissionPolicy", "mutatingadmissionpolicies", "v1beta1")
  static let mutatingPolicyBindings = policy(
    "MutatingAdmissionPolicyBinding", "mutatingadmissionpolicybindings", "v1beta1")

  private static func policy(_ kind: String, _ plural: String, _ version: String = "v1") -> ResourceType {
    ResourceType(
      GroupVersionKind(group: ResourceDefinition.webhookGroup, version: version, kind: kind),
      plural: plural, isNamespaced: false)
  }
}
