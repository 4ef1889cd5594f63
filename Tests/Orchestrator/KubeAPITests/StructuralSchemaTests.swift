import Testing

@testable import KubeAPI
@testable import KubeKinds
@testable import KubeSchema

/// The expected values and texts are those of kube-apiserver 1.34. Schemas and values are JSON with single quotes.
@Suite("Schemas of custom kinds") struct StructuralSchemaTests {
  private static let keeps = "'x-kubernetes-preserve-unknown-fields':true"

  private static func json(_ text: String) throws -> Value {
    try Value(json: text.utf8.map { $0 == UInt8(ascii: "'") ? UInt8(ascii: "\"") : $0 })
  }

  private static func root(_ field: String) throws -> Value {
    ["type": "object", "properties": ["a": try json(field)]]
  }

  /// Writes a field `a`. Returns its stored value and the validation errors.
  private func write(_ schema: String, _ value: String) throws -> (value: Value, errors: [String]) {
    let structure = StructuralSchema(try Self.root(schema))
    let strategy = CustomResourceStrategy(structure: structure, hasStatus: false)
    var object = try structure.decode(["a": try Self.json(value)]).value
    strategy.applyDefaults(&object)
    return (object["a"], strategy.validate(object).map(\.description))
  }

  static let taken: [(schema: String, sent: String, stored: String)] = [
    ("{'type':'array',\(keeps),'items':{'type':'object'}}", "[{'id':'m','c':{'d':1}}]", "[{'id':'m','c':{'d':1}}]"),
    (
      "{'type':'array',\(keeps),'items':{'type':'array','items':{'type':'object','properties':{'k':{'type':'object'}}}}}",
      "[[{'id':1,'k':{'z':1}}]]", "[[{'id':1,'k':{}}]]"
    ),
    ("{'type':'array','items':{'type':'string','default':'d'}}", "[null,'x']", "['d','x']"),
    ("{'type':'array','items':{'type':'string','default':'d','nullable':true}}", "[null]", "[null]"),
    ("{'type':'object','additionalProperties':{'type':'string','default':'d'}}", "{'k':null}", "{'k':'d'}"),
    ("{'type':'object','additionalProperties':{'type':'string'}}", "{'k':null}", "{}"),
    ("{'x-kubernetes-int-or-string':true}", "1.0", "1"),
    ("{'type':'number','multipleOf':0.1}", "0.3", "0.3"),
    ("{'type':'string','format':'duration'}", "'5 Days'", "'5 Days'"),
    ("{'type':'string','format':'isbn'}", "'0-321-75104-3'", "'0-321-75104-3'"),
    (
      "{'type':'object','properties':{'if':{'type':'integer'}},'x-kubernetes-validations':[{'rule':'self.if == 1'}]}",
      "{'if':1}", "{'if':1}"
    ),
  ]

  @Test("prune and default", arguments: taken.indices) func take(index: Int) throws {
    let (schema, sent, stored) = Self.taken[index]
    let result = try write(schema, sent)
    #expect(result.value == (try Self.json(stored)))
    #expect(result.errors == [])
  }

  static let refused: [(schema: String, sent: String, error: String)] = [
    ("{'type':'object','additionalProperties':false}", "{'k':1}", "a.k in body is a forbidden property"),
    ("{'type':'string','nullable':true,'enum':['z','b']}", "null", "null: supported values: \"z\", \"b\""),
    ("{'type':'integer'}", "1e30", "must be of type integer: \"number\""),
    ("{'type':'integer','maximum':9007199254740992}", "9007199254740993", "or equal to 9007199254740992"),
    ("{'type':'string','pattern':'^\\\\p{Han}$'}", "'x'", "should match '^\\p{Han}$'"),
    ("{'type':'string','format':'creditcard'}", "'4111111111111112'", "type creditcard: \"4111111111111112\""),
    ("{'type':'array','x-kubernetes-list-type':'set'}", "[{'b':1,'c':2},{'c':2,'b':1}]", "value: {\"b\":1,\"c\":2}"),
    ("{'type':'object','oneOf':[{'required':['b']}]}", "{}", "one and only one schema (oneOf). Found none valid"),
    (
      "{'type':'object','x-kubernetes-embedded-resource':true,\(keeps)}",
      "{'apiVersion':'v1','kind':'K','metadata':{'name':'b/c'}}", "may not contain '/'"
    ),
  ]

  @Test("refuse values", arguments: refused.indices) func refuse(index: Int) throws {
    let (schema, sent, error) = Self.refused[index]
    let errors = try write(schema, sent).errors
    #expect(errors.first?.hasSuffix(error) == true, "\(errors)")
  }

  @Test(
    "are refused themselves",
    arguments: [
      ("{'type':'string','pattern':'(?!x)'}", "error parsing regexp: invalid or unsupported Perl syntax: `(?!`"),
      ("{'type':'string','anyOf':[{'pattern':'a**'}]}", "invalid nested repetition operator: `**`"),
      ("{'type':'string','minLength':'1'}", "must not be of type string"),
      ("{'type':'object','x-kubernetes-embedded-resource':true}", "without x-kubernetes-preserve-unknown-fields"),
      ("{'type':'array','x-kubernetes-list-type':'set','items':{'type':'object'}}", "x-kubernetes-list-type=set"),
    ])
  func definitions(schema: String, error: String) throws {
    let errors = SchemaDefinitions.problems(try Self.root(schema), .root).map(\.description)
    #expect(errors.count == 1 && errors[0].hasSuffix(error), "\(errors)")
  }

  @Test("that an earlier release took can still be changed") func olderDefinitions() throws {
    let version: Value = ["name": "v1", "served": true, "storage": true]
    let names: Value = ["kind": "Pear", "plural": "pears", "singular": "pear", "listKind": "PearList"]
    var old: Value = ["metadata": ["name": "pears.a.test"], "spec": ["group": "a.test", "scope": "Cluster"]]
    old["spec"]["names"] = names
    old["spec"]["conversion"] = ["strategy": "None"]
    old["spec"]["versions"] = [version]
    old["spec"]["versions"][0]["schema"]["openAPIV3Schema"] = try Self.root("{'type':'string','pattern':'(?!x)'}")
    var new = old
    new["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["b"] = ["type": "string"]
    #expect(CustomResourceDefinitionStrategy().validateUpdate(new, from: old) == [])
    new["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["b"]["pattern"] = "("
    #expect(CustomResourceDefinitionStrategy().validateUpdate(new, from: old).count == 1)
  }

  @Test func `a default may have unknown fields in embedded metadata, which objects don't get`() throws {
    let preset: String = "'default':{'apiVersion':'v1','kind':'K','metadata':{'name':'n','later':1}}"
    let schema: String = "{'type':'object','x-kubernetes-embedded-resource':true,\(Self.keeps),\(preset)}"
    #expect(StructuralSchema(try Self.json(schema)).presetProblems(FieldPath("default")) == [])
    #expect(try write(schema, "null").value["metadata"] == ["name": "n"])
  }

  @Test func `a status write is judged by the schema of the status alone`() throws {
    var schema: Value = ["type": "object", "required": ["spec"]]
    schema["properties"]["status"] = try Self.root("{'type':'integer','maximum':1}")
    let strategy: CustomResourceStrategy = CustomResourceStrategy(structure: StructuralSchema(schema), hasStatus: true)
    #expect(strategy.validateStatusUpdate(["status": ["a": 1]], from: [:]) == [])
    #expect(
      strategy.validateStatusUpdate(["status": ["a": 2]], from: [:]).map(\.description)
        == ["status.a: Invalid value: 2: a in body should be less than or equal to 1"])
    #expect(strategy.validateUpdate(["status": ["a": 1]], from: [:]).map(\.field) == ["spec"])
  }

  @Test func `a list that is a map stays unchanged when it is reordered`() throws {
    let items: String = "'items':{'type':'object','properties':{'k':{'type':'integer'},'v':{'type':'integer'}}}"
    let map: String = "'x-kubernetes-list-type':'map','x-kubernetes-list-map-keys':['k']"
    for limit in ["'maxItems':1", "'maxItems':9,'x-kubernetes-validations':[{'rule':'size(self) < 2'}]"] {
      let structure: StructuralSchema = StructuralSchema(try Self.root("{'type':'array',\(items),\(map),\(limit)}"))
      let strategy: CustomResourceStrategy = CustomResourceStrategy(structure: structure, hasStatus: false)
      func accepts(_ list: Value) -> Bool {
        strategy.validateUpdate(["a": list], from: ["a": [["k": 1], ["k": 2]]]).isEmpty
      }
      #expect(accepts([["k": 2], ["k": 1]]))
      #expect(!accepts([["k": 2], ["k": 1, "v": 1]]) && !accepts([["k": 1], ["k": 1]]))
    }
  }

  @Test("keep replicas within what a Scale can tell") func replicas() throws {
    let strategy = CustomResourceStrategy(
      structure: StructuralSchema(try Self.root("{'type':'integer'}")), hasStatus: false,
      scale: ["specReplicasPath": ".a"])
    #expect(strategy.validate(["a": -1]).map(\.body) == ["Invalid value: -1: should be a non-negative integer"])
    #expect(strategy.validateUpdate(["a": -1], from: ["a": -1]) == [])
  }
}
