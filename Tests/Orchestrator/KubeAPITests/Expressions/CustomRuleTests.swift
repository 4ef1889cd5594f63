import KubeAPI
import KubeKinds
import KubeSchema
import Primitives
import TestKit
import Testing

/// Rules in the schemas of custom kinds (`x-kubernetes-validations`).
@Suite("Rules of custom kinds") struct CustomRuleTests {
  /// `define` takes the schema of a kind's `spec`, `create` such a `spec`, and `update` two.
  @Test("say what they are to say") func transcript() throws {
    var kind = CustomKind()
    try GoldenRunner(folder: "../Golden").run("rules.txt") { command in
      do {
        let documents = try command.documents.map { try Value(json: $0) }
        switch (command.name, documents.count) {
        case ("define", 1): try kind.define(spec: documents[0])
        case ("create", 1): try kind.create(spec: documents[0])
        case ("update", 2): try kind.update(spec: documents[1], from: documents[0])
        default: return "unknown command"
        }
        return "fine"
      } catch let error as StatusError {
        return error.details?.causes.map { "\($0.field): \($0.message)" }.joined(separator: "\n")
          ?? error.message
      }
    }
  }

  /// A thousand names, compared with each other.
  @Test("may do so much work and no more") func budget() throws {
    var kind = CustomKind()
    try kind.define(spec: [
      "type": "object",
      "properties": ["names": ["type": "array", "maxItems": 1_000, "items": ["type": "string", "maxLength": 4]]],
      "x-kubernetes-validations": [
        ["rule": "self.names.all(name, self.names.exists_one(other, other == name))"],
        ["rule": "false"],
      ],
    ])
    let names = (0..<1_000).map { Value("\($0)") }
    let error = #expect(throws: StatusError.self) {
      try kind.create(spec: ["names": .array(names)])
    }
    // The rule after it isn't asked any more.
    #expect(
      error?.message == """
        Thing.example.com "thing" is invalid: spec: Invalid value: "object": 'operation cancelled: actual cost limit \
        exceeded': no further validation rules will be run due to call cost exceeds limit for rule: \
        self.names.all(name, self.names.exists_one(other, other == name))
        """)
  }
}

/// A custom kind as a server would have it, and its objects.
struct CustomKind {
  private var resource: ResourceDefinition?

  mutating func define(spec: Value) throws {
    resource = nil
    let definitions = try #require(
      Scheme.builtIn.resource(
        for: GroupVersionKind(
          group: "apiextensions.k8s.io", version: "v1", kind: "CustomResourceDefinition")))
    var definition: Value = [
      "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
      "metadata": ["name": "things.example.com"],
      "spec": [
        "group": "example.com", "scope": "Cluster", "names": ["plural": "things", "kind": "Thing"],
        "versions": [
          [
            "name": "v1", "served": true, "storage": true,
            "schema": ["openAPIV3Schema": ["type": "object", "properties": ["spec": spec]]],
          ]
        ],
      ],
    ]
    definitions.applyDefaults(&definition)
    try definitions.prepareForCreate(&definition, Self.creation)
    try definitions.validate(definition)
    resource = CustomResource.resources(of: definition).first
  }

  private static let creation = ResourceDefinition.Creation(
    namespace: "", uid: "uid-1", now: Timestamp(secondsSinceEpoch: 1_700_000_000),
    random: RandomSource(seed: 1))

  @discardableResult
  func create(spec: Value) throws -> Value {
    let resource = try #require(resource)
    var object: Value = [
      "apiVersion": "example.com/v1", "kind": "Thing", "metadata": ["name": "thing"], "spec": spec,
    ]
    resource.applyDefaults(&object)
    try resource.prepareForCreate(&object, Self.creation)
    try resource.validate(object)
    return object
  }

  /// - Parameter old: may be what wouldn't be accepted any more.
  func update(spec: Value, from old: Value) throws {
    let resource = try #require(resource)
    var before: Value = [
      "apiVersion": "example.com/v1", "kind": "Thing", "metadata": ["name": "thing"], "spec": old,
    ]
    resource.applyDefaults(&before)
    try resource.prepareForCreate(&before, Self.creation)
    before["metadata"]["resourceVersion"] = "1"
    var object = before
    object["spec"] = spec
    resource.prepareForUpdate(&object, from: before, subresource: nil)
    try resource.validateUpdate(object, from: before, subresource: nil)
  }
}
