import EtcdTransport
import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import RequestHandlers

/// Each case has a custom resource of its own, whose definition changes while it has objects.
@Suite("A definition that changes", .timeLimit(.minutes(2)), .needs("curl"))
struct ChangingDefinitionTests {
  private static let number: Value = ["type": "integer"]
  private static let defaulted: Value = ["type": "integer", "default": 1]

  private struct Kind {
    let name: String
    let client: APIClient
    let store: MemoryStore
    let server: ServerFixture

    var plural: String { name.lowercased() + "s" }
    var key: String { "/registry/example.com/\(plural)/a" }

    func type(_ version: String) -> ResourceType {
      ResourceType(
        GroupVersionKind(group: "example.com", version: version, kind: name), plural: plural, isNamespaced: false)
    }

    func object(_ version: String, _ spec: Value) -> Value {
      ["kind": Value(name), "apiVersion": Value("example.com/\(version)"), "metadata": ["name": "a"], "spec": spec]
    }

    /// Creates or changes the definition.
    ///
    /// - Parameter versions: the properties of `spec` by version. The last version is the storage version.
    func define(_ versions: Value, webhook: Value = .null) async throws {
      let listed: [Value] = versions.members.map { (member: Value.Object.Member) -> Value in
        let spec: Value = ["type": "object", "properties": member.value]
        let schema: Value = ["type": "object", "properties": ["spec": spec, "status": spec]]
        let isLast: Bool = member.key == versions.members.last?.key
        return [
          "name": Value(member.key), "served": true, "storage": Value(isLast), "subresources": ["status": [:]],
          "schema": ["openAPIV3Schema": schema],
        ]
      }
      var definition: Value = ["apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"]
      definition["metadata"] = ["name": Value("\(plural).example.com")]
      definition["spec"] = [
        "group": "example.com", "scope": "Cluster", "names": ["kind": Value(name), "plural": Value(plural)],
        "versions": .array(listed), "conversion": ["strategy": "None"],
      ]
      if !webhook.isNull {
        let settings: Value = ["conversionReviewVersions": ["v1"], "clientConfig": webhook]
        definition["spec"]["conversion"] = ["strategy": "Webhook", "webhook": settings]
      }
      _ = try await client.apply(.customResourceDefinitions, name: "\(plural).example.com", definition, manager: "test")
    }

    func declareMigrated(to version: Value) async throws {
      try await client.patch(
        .customResourceDefinitions, name: "\(plural).example.com", .merge, ["status": ["storedVersions": [version]]],
        subresource: "status")
    }

    func stored() async throws -> Value {
      let record: StoreRecord? = try await store.get(key).record
      return try Value(json: record?.value ?? [])
    }

    func patch(_ version: String, _ patch: Value, subresource: String? = nil) async throws -> Value {
      try await client.patch(type(version), name: "a", .merge, patch, subresource: subresource)
    }

    func warning(_ path: String) async throws -> String {
      try await server.ask("/apis/example.com/v2/\(plural)\(path)").field("warning") ?? ""
    }
  }

  /// Renames `size` of v1 to `replicas` of v2, and back.
  @Sendable private static func convert(_ request: Value) -> Value {
    let isNew: Bool = request["desiredAPIVersion"] == "example.com/v2"
    let converted: [Value] = request["objects"].elements.map { (given: Value) -> Value in
      var object: Value = given
      object["apiVersion"] = request["desiredAPIVersion"]
      let number: Value = object["spec"].remove(isNew ? "size" : "replicas") ?? .null
      object["spec"][isNew ? "replicas" : "size"] = number
      return object
    }
    return ["result": ["status": "Success"], "convertedObjects": .array(converted)]
  }

  /// All cases share one server, which takes longer to start than they take to run.
  @Test("keeps its objects, and serves them by its newest form") func life() async throws {
    let store: MemoryStore = MemoryStore()
    let server: ServerFixture = try await ServerFixture(store: store, isTimeless: false)
    let webhook: WebhookFixture = try await WebhookFixture { Self.convert($0) }
    var failure: (any Error)?
    do {
      let client: APIClient = try APIClient(Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
      func kind(_ name: String) -> Kind { Kind(name: name, client: client, store: store, server: server) }
      try await migration(kind("Queue"), webhook.entry(about: [])["clientConfig"])
      try await pruning(kind("Widget"))
      try await stranded(kind("Database"))
      try await watches(kind("Cache"))
      try await newRule(kind("Lamp"))
      try await policies(kind("Crate"))
      try await listedItems(kind("Route"))
      try await failedCleanup(kind("Vault"))
      try await neverEstablished(kind("Route"))
    } catch { failure = error }
    await webhook.stop()
    await server.stop()
    if let failure { throw failure }
  }

  private func newRule(_ kind: Kind) async throws {
    try await kind.define(["v2": ["size": Self.number]])
    _ = try await kind.client.create(kind.type("v2"), kind.object("v2", ["size": 7]))
    try await kind.define(["v2": ["size": ["type": "integer", "x-kubernetes-validations": [["rule": "self != 7"]]]]])
    let patch = #"-X PATCH -H 'Content-Type: application/merge-patch+json' -d '{"metadata":{"labels":{"a":"b"}}}'"#
    let answer = try await kind.server.ask("/apis/example.com/v2/\(kind.plural)/a", patch)
    #expect(answer.status == 200 && answer.field("warning")?.contains("failed rule: self != 7") == true)
  }

  private func migration(_ kind: Kind, _ webhook: Value) async throws {
    try await kind.define(["v1": ["size": Self.number]])
    let made: Value = try await kind.client.create(kind.type("v1"), kind.object("v1", ["size": 3]))
    let new: Value = ["replicas": Self.defaulted, "zones": Self.number]
    try await kind.define(["v1": ["size": Self.number, "zones": Self.defaulted], "v2": new], webhook: webhook)
    // The stored version's new default is applied before the webhook converts.
    #expect(try await kind.client.get(kind.type("v2"), name: "a")["spec"] == ["replicas": 3, "zones": 1])
    let rewritten: Value = try await kind.patch("v2", [:])
    #expect(rewritten["metadata"]["resourceVersion"] != made["metadata"]["resourceVersion"])
    #expect(rewritten["metadata"]["generation"] == 1)
    #expect(try await kind.stored()["apiVersion"] == "example.com/v2")
    for version in ["v1", "v2"] {
      let again: Value = try await kind.patch(version, [:])
      #expect(again["metadata"]["resourceVersion"] == rewritten["metadata"]["resourceVersion"])
    }
    try await kind.declareMigrated(to: "v2")
    try await kind.define(["v2": new])
    #expect(try await kind.client.get(kind.type("v2"), name: "a")["spec"] == ["replicas": 3, "zones": 1])
    #expect(try await kind.warning("/a") == "")
  }

  private func pruning(_ kind: Kind) async throws {
    let both: Value = ["size": Self.number, "legacy": Self.defaulted]
    try await kind.define(["v1": both])
    try await kind.client.create(kind.type("v1"), kind.object("v1", ["size": 3]))
    #expect(try await kind.client.list(kind.type("v1"))["items"][0]["spec"] == ["size": 3, "legacy": 1])
    try await kind.define(["v1": ["size": Self.number]])
    #expect(try await kind.client.list(kind.type("v1"))["items"][0]["spec"] == ["size": 3])
    // A read writes nothing, so the field is back if the schema is.
    try await kind.define(["v1": both])
    #expect(try await kind.client.get(kind.type("v1"), name: "a")["spec"] == ["size": 3, "legacy": 1])
    try await kind.define(["v2": ["size": Self.number, "extra": Self.defaulted], "v1": ["size": Self.number]])
    #expect(try await kind.patch("v2", ["spec": ["extra": 7]])["spec"] == ["size": 3])
    #expect(try await kind.stored()["spec"] == ["size": 3])
    // That default never reaches the store, so it must not make each apply a change.
    let generation: Value = try await kind.stored()["metadata"]["generation"]
    _ = try await kind.client.apply(kind.type("v2"), name: "a", kind.object("v2", ["size": 3]), manager: "other")
    #expect(try await kind.stored()["metadata"]["generation"] == generation)
  }

  private func stranded(_ kind: Kind) async throws {
    let new: Value = ["replicas": Self.defaulted]
    try await kind.define(["v1": ["size": Self.number]])
    var object: Value = kind.object("v1", ["size": 3])
    object["metadata"]["finalizers"] = ["example.com/hold"]
    try await kind.client.create(kind.type("v1"), object)
    try await kind.define(["v1": ["size": Self.number], "v2": new])
    try await kind.declareMigrated(to: "v2")
    try await kind.define(["v2": new])

    let read: Value = try await kind.client.get(kind.type("v2"), name: "a")
    #expect(read["apiVersion"] == "example.com/v2" && read["spec"] == ["size": 3])
    for path in ["", "/a"] { #expect(try await kind.warning(path).contains("is stored as example.com/v1")) }
    var applied: Value = kind.object("v2", .null)
    applied.remove("spec")
    applied["metadata"]["labels"] = ["b": "c"]
    var answers: [Value] = [try await kind.client.update(kind.type("v2"), read)]
    answers.append(try await kind.patch("v2", ["metadata": ["labels": ["a": "b"]]]))
    answers.append(try await kind.patch("v2", ["status": ["replicas": 2]], subresource: "status"))
    answers.append(try await kind.client.apply(kind.type("v2"), name: "a", applied, manager: "other"))
    try await kind.client.delete(kind.type("v2"), name: "a")
    answers.append(try await kind.client.list(kind.type("v2"))["items"][0])
    #expect(answers.map { $0["spec"] } == [Value](repeating: ["size": 3], count: 5))
    #expect(try await kind.stored()["apiVersion"] == "example.com/v1")

    let repair: Value = ["spec": .object(Value.Object([("size", Value.null), ("replicas", Value.integer(3))]))]
    #expect(try await kind.patch("v2", repair)["spec"] == ["replicas": 3])
    #expect(try await kind.stored()["apiVersion"] == "example.com/v2")
    #expect(try await kind.warning("") == "")
  }

  private func watches(_ kind: Kind) async throws {
    /// The sizes in the events up to the end of a watch, whose timeout is longer than the suite's.
    func sizes(after start: Value, while change: () async throws -> Void) async throws -> [Value] {
      let watch = try await kind.client.watch(
        kind.type("v1"), resourceVersion: start["metadata"]["resourceVersion"].string ?? "", timeoutSeconds: 600)
      try await change()
      var seen: [Value] = []
      for try await event in watch {
        switch event {
        case .modified(let object), .deleted(let object): seen.append(object["spec"]["size"])
        default: continue
        }
      }
      return seen
    }
    let name: String = "\(kind.plural).example.com"
    try await kind.define(["v1": ["size": Self.number]])
    let made: Value = try await kind.client.create(kind.type("v1"), kind.object("v1", ["size": 1]))
    let before: [Value] = try await sizes(after: made) {
      try await kind.client.patch(.customResourceDefinitions, name: name, .merge, ["metadata": ["labels": ["a": "b"]]])
      _ = try await kind.patch("v1", ["spec": ["size": 2]])
      try await kind.define(["v1": ["size": Self.number, "zones": Self.defaulted]])
      _ = try await kind.patch("v1", ["spec": ["size": 3]])
    }
    #expect(before == [2])
    let refusal: StatusError? = await #expect(throws: StatusError.self) { try await sizes(after: made) {} }
    #expect(refusal?.code == 410)
    let list: Value = try await kind.client.list(kind.type("v1"))
    let last: [Value] = try await sizes(after: list) {
      try await kind.client.delete(.customResourceDefinitions, name: name)
    }
    #expect(last == [3])
  }

  private func policies(_ kind: Kind) async throws {
    try await kind.define(["v1": ["size": Self.number]])
    let rule: Value = [
      "apiGroups": ["example.com"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": [Value(kind.plural)],
    ]
    let expressions: [Value] = ["object.spec.size < 5 && 'a' in object.metadata.labels", "object.spec.sise < 5"]
    let spec: Value = [
      "matchConstraints": ["resourceRules": [rule]], "validations": .array(expressions.map { ["expression": $0] }),
    ]
    let type: ResourceType = ResourceType(
      GroupVersionKind(group: "admissionregistration.k8s.io", version: "v1", kind: "ValidatingAdmissionPolicy"),
      plural: "validatingadmissionpolicies", isNamespaced: false)
    let policy: Value = try await kind.client.create(type, ["metadata": ["name": "small"], "spec": spec])
    let warnings: [Value] = policy["status"]["typeChecking"]["expressionWarnings"].elements
    #expect(warnings.map { $0["fieldRef"] } == ["spec.validations[1].expression"])
  }

  private func failedCleanup(_ kind: Kind) async throws {
    let name: String = "\(kind.plural).example.com"
    func definition() async throws -> AnyObjectView? {
      try await kind.client.find(.customResourceDefinitions, name: name).map(AnyObjectView.init)
    }
    try await kind.define(["v1": ["size": Self.number]])
    try await kind.store.set(kind.key, "k8s:enc:aescbc:v1:lost:0123")
    try await kind.client.delete(.customResourceDefinitions, name: name)
    try await waitFor("the failure is reported") {
      try await definition()?.condition("Terminating")?["reason"] == "InstanceDeletionFailed"
    }
    try await kind.store.set(kind.key, nil)
    try await waitFor("the definition is gone") { try await definition() == nil }
  }

  /// - Parameter kind: a kind that exists, whose name a second definition then asks for.
  private func neverEstablished(_ kind: Kind) async throws {
    let name: String = "twins.example.com"
    var spec: Value = try await kind.client.get(.customResourceDefinitions, name: "\(kind.plural).example.com")["spec"]
    spec["names"]["plural"] = "twins"
    let metadata: Value = ["name": Value(name), "finalizers": ["example.com/hold"]]
    try await kind.client.create(.customResourceDefinitions, ["metadata": metadata, "spec": spec])
    try await kind.client.delete(.customResourceDefinitions, name: name)
    try await waitFor("the cleanup's outcome") {
      let twin: AnyObjectView = AnyObjectView(try await kind.client.get(.customResourceDefinitions, name: name))
      return twin.condition("Terminating")?["reason"] == "NeverEstablished"
    }
  }

  private func listedItems(_ kind: Kind) async throws {
    func first(_ path: String, _ options: String = "") async throws -> Value {
      try Value(json: try await kind.server.ask(path, options).body)["items"][0]
    }
    try await kind.define(["v1": ["size": Self.number]])
    try await kind.client.create(kind.type("v1"), kind.object("v1", ["size": 1]))
    #expect(try await first("/apis/example.com/v1/\(kind.plural)")["kind"] == Value(kind.name))
    let foreign: RawAnswer = try await kind.server.ask(
      "/apis/example.com/v1/\(kind.plural)",
      #"-H 'Content-Type: application/json' -d '{"apiVersion":"example.com/v1","kind":"Other"}'"#)
    #expect(foreign.status == 422)
    let absent: RawAnswer = try await kind.server.ask("/apis/example.com/v1/\(kind.plural)/a/scale")
    #expect(try absent.status == 404 && Value(json: absent.body)["details"]["name"] == "a")
    for query in ["?pretty=false", "?pretty=true"] {
      let item: Value = try await first("/api/v1/namespaces" + query)
      #expect(item.members.map(\.key) == ["metadata", "spec", "status"])
    }
    #expect(try await first("/api/v1/namespaces", "-A martlet-node")["kind"] == "Namespace")
    #expect(try await kind.client.list(.namespaces)["items"][0]["kind"] == "Namespace")
  }
}
