import Testing

@testable import KubeAPI
@testable import KubeDiscovery
@testable import KubeKinds
@testable import KubeSchema

/// What is made of the definitions of custom kinds.
@Suite("Custom kinds") struct CustomKindTests {
  private func definition(
    _ kind: String, group: String, names: Value = [:], versions: Value
  ) -> Value {
    let plural = kind.lowercased() + "s"
    var definition: Value = [
      "metadata": ["name": Value("\(plural).\(group)")],
      "spec": [
        "group": Value(group), "scope": "Namespaced", "versions": versions,
        "names": ["kind": Value(kind), "plural": Value(plural)],
      ],
    ]
    for name in names.members { definition["spec"]["names"][name.key] = name.value }
    return definition
  }

  private func version(_ name: Value, _ more: Value = [:], schema: Value = ["type": "object"]) -> Value {
    var version: Value = [
      "name": name, "served": true, "storage": true, "schema": ["openAPIV3Schema": schema],
    ]
    for member in more.members { version[member.key] = member.value }
    return version
  }

  @Test("come in the order of their groups, so that the first group's has a short name that several want")
  func order() {
    let definitions = [
      definition("Apple", group: "test.com", names: ["shortNames": ["f"]], versions: [version("v1")]),
      definition("Pear", group: "bar.com", names: ["shortNames": ["f"]], versions: [version("v1")]),
      definition("Lemon", group: "bar.com", versions: [version("v1")]),
    ]
    #expect(
      CustomResource.inDiscoveryOrder(definitions.map(CustomResource.resources)).map(\.kind.kind) == [
        "Lemon", "Pear", "Apple",
      ])
  }

  @Test func `discovery prefers a group's stable version, and orders groups and aggregated versions by priority`() {
    var scheme: Scheme = .builtIn
    let definitions: [Value] = [
      definition("Apple", group: "fruit.com", versions: [version("v1alpha1")]),
      definition("Pear", group: "fruit.com", versions: [version("v1")]),
    ]
    for resource in definitions.flatMap(CustomResource.resources(of:)) { scheme.register(resource) }
    func other(_ group: Value, _ version: Value, _ groupPriority: Value, _ priority: Value) -> RegisteredVersion {
      RegisteredVersion(spec: [
        "group": group, "version": version, "groupPriorityMinimum": groupPriority, "versionPriority": priority,
      ])
    }
    let discovery: Discovery = Discovery(
      scheme,
      others: [other("z.com", "v1", 10, 5), other("z.com", "v1beta1", 1_500, 9), other("a.com", "v1", 999, 1)])
    let groups: [Value] = discovery.groupList["groups"].elements
    #expect(groups.prefix(2).map { $0["name"] } == ["apiregistration.k8s.io", "apps"])
    #expect(
      groups.suffix(4).map { $0["preferredVersion"]["groupVersion"] }
        == ["z.com/v1beta1", "fruit.com/v1", "a.com/v1", "metrics.k8s.io/v1beta1"])
    #expect(discovery.group("autoscaling")?["preferredVersion"]["version"] == "v2")
    let items: [Value] = discovery.aggregated(isCore: false)["items"].elements
    #expect(items.map { $0["metadata"]["name"] } == groups.map { $0["name"] })
  }

  @Test func `an old definition has the condition NonStructuralSchema until it is repaired`() {
    var old: Value = definition("Apple", group: "fruit.com", versions: [version("v1", schema: ["description": "x"])])
    func noted() -> Value? {
      CustomResourceDefinitionStrategy.noteStructure(of: &old, now: Timestamp(secondsSinceEpoch: 0))
      return AnyObjectView(old).condition("NonStructuralSchema")
    }
    old["spec"]["preserveUnknownFields"] = true
    #expect(noted()?["message"].string?.contains("spec.preserveUnknownFields") == true)
    old["spec"]["preserveUnknownFields"] = false
    #expect(noted()?["message"].string?.hasPrefix("spec.versions[0].schema.openAPIV3Schema.type: Required") == true)
    old["spec"]["versions"] = [version("v1")]
    #expect(noted() == nil)
  }

  @Test("are served only if no other kind of their group has their names")
  func names() {
    let now = Timestamp(secondsSinceEpoch: 0)
    func accepted(_ kind: String, _ names: Value, besides others: Value...) -> Value {
      var definition = definition(kind, group: "a.com", names: names, versions: [version("v1")])
      CustomResourceDefinitionStrategy.acceptNames(of: &definition, besides: others, now: now)
      return definition
    }
    func conditions(_ definition: Value) -> [String] {
      AnyObjectView(definition).conditions.map { condition in
        let texts = ["type", "status", "reason", "message"].map { condition[$0].string ?? "" }
        return texts.dropLast().joined(separator: " ") + ": " + texts[3]
      }
    }
    let apple = accepted("Apple", ["shortNames": ["a", "ap"]])
    #expect(
      conditions(apple) == [
        "NamesAccepted True NoConflicts: no conflicts found",
        "Established True InitialNamesAccepted: the initial names have been accepted",
      ])
    var apricot = accepted("Apricot", ["shortNames": ["ap", "a", "apr"]], besides: apple)
    #expect(
      conditions(apricot) == [
        "NamesAccepted False ShortNamesConflict: [\"ap\" is already in use, \"a\" is already in use]",
        "Established False NotAccepted: not all names are accepted",
      ])
    #expect(
      CustomResource.inDiscoveryOrder([apple, apricot].map(CustomResource.resources)).map(\.kind.kind) == ["Apple"])
    #expect(
      conditions(accepted("Apple", ["plural": "pommes"], besides: apple))[0]
        == "NamesAccepted False KindConflict: \"Apple\" is already in use")

    // The other one is gone; and once served, a kind stays so by the names that it has.
    CustomResourceDefinitionStrategy.acceptNames(of: &apricot, besides: [], now: now)
    #expect(CustomResource.resources(of: apricot).first?.shortNames == ["ap", "a", "apr"])
    var changed = apple
    changed["spec"]["names"]["shortNames"] = ["a", "apr"]
    CustomResourceDefinitionStrategy.acceptNames(of: &changed, besides: [apricot], now: now)
    #expect(conditions(changed)[0] == "NamesAccepted False ShortNamesConflict: \"apr\" is already in use")
    #expect(CustomResource.resources(of: changed).first?.shortNames == ["a", "ap"])
  }

  @Test("remember the versions that objects may be stored in, whoever writes their status")
  func storedVersions() {
    var definition = definition("Apple", group: "a.com", versions: [version("v1")])
    func problems(_ versions: Value) -> [String] {
      definition["status"]["storedVersions"] = versions
      return CustomResourceDefinitionStrategy().validateStatusUpdate(definition, from: definition).map(\.detail)
    }
    #expect(problems(["v1"]) == [])
    #expect(problems(nil) == ["must have at least one stored version"])
    #expect(problems(["v2"]) == ["must have the storage version v1", "must appear in spec.versions"])
    // Where there is none to store, none is remembered.
    let old = definition
    definition["spec"]["versions"][0]["storage"] = false
    CustomResourceDefinitionStrategy().prepareForUpdate(&definition, from: old)
    #expect(definition["status"]["storedVersions"] == ["v2"])
  }

  @Test("say of deprecated versions that they are, and which one is better")
  func deprecation() {
    func texts(_ versions: Value) -> [String?] {
      CustomResource.resources(of: definition("Apple", group: "a.com", versions: versions)).map(\.deprecation)
    }
    #expect(texts([version("v1")]) == [nil])
    #expect(
      texts([version("v1beta1", ["deprecated": true]), version("v1"), version("v2")])
        == [nil, nil, "a.com/v1beta1 Apple is deprecated; use a.com/v2 Apple"])
    // What is older, not served or deprecated itself is no better.
    #expect(
      texts([
        version("v1beta1", ["deprecated": true]), version("v1alpha1"), version("v1", ["served": false]),
      ]) == ["a.com/v1beta1 Apple is deprecated", nil])
    #expect(
      texts([version("v1", ["deprecated": true, "deprecationWarning": "pears are better"])])
        == ["pears are better"])
  }

  @Test("have their defaults in objects that are older than these, too")
  func laterDefaults() throws {
    func resource(_ versions: Value) throws -> ResourceDefinition {
      try #require(CustomResource.resources(of: definition("Apple", group: "a.com", versions: versions)).first)
    }
    let old: Value = ["apiVersion": "a.com/v1", "kind": "Apple", "spec": ["colour": "red"]]
    let only = try resource([version("v1", schema: Self.schema)])
    #expect(only.read(old)["spec"] == ["colour": "red", "size": 5])
    #expect(only.storage.stored(old) == old)
    let newer = try resource([version("v2", ["storage": false], schema: Self.schema), version("v1")])
    #expect(newer.read(old)["apiVersion"] == "a.com/v2")
    // Only the version in which an object is stored adds defaults on a read.
    let open: Value = ["type": "object", "x-kubernetes-preserve-unknown-fields": true]
    let asking = try resource([version("v2", ["storage": false], schema: Self.schema), version("v1", schema: open)])
    #expect(asking.read(old)["spec"] == ["colour": "red"])
    let storing = try resource([version("v2", ["storage": false], schema: open), version("v1", schema: Self.schema)])
    #expect(storing.read(old)["spec"] == ["colour": "red", "size": 5])
  }

  @Test("keep unknown fields at every level if they are from before Kubernetes 1.22")
  func preservedEverywhere() throws {
    var legacy: Value = definition("Apple", group: "a.com", versions: [version("v1", schema: Self.schema)])
    legacy["spec"]["preserveUnknownFields"] = true
    let resource: ResourceDefinition = try #require(CustomResource.resources(of: legacy).first)
    let object: Value = ["apiVersion": "a.com/v1", "kind": "Apple", "spec": ["size": 1, "pips": 4], "stalk": true]
    #expect(resource.read(object) == object)
    #expect(try resource.decode(object).value == object)
  }

  @Test("stay editable when a list that has duplicates becomes a set")
  func laterSets() {
    let set: Value = ["type": "array", "x-kubernetes-list-type": "set", "items": ["type": "string"]]
    let strategy: CustomResourceStrategy = CustomResourceStrategy(
      structure: StructuralSchema(["type": "object", "properties": ["tags": set]]), hasStatus: false)
    #expect(strategy.validateUpdate(["tags": ["a", "a", "b"]], from: ["tags": ["a", "a"]]).isEmpty)
    #expect(strategy.validateUpdate(["tags": ["a", "a", "b"]], from: ["tags": ["a"]]).count == 1)
    #expect(strategy.validateUpdate(["tags": ["a", "a", 1]], from: ["tags": ["a", "a"]]).count == 1)
  }

  @Test("get one warning for each new format that nothing checks")
  func unknownFormats() {
    func with(_ formats: (type: Value, format: String)...) -> Value {
      var schema: Value = ["type": "object"]
      for (type, format) in formats {
        schema["properties"][format] = ["type": "array", "items": ["type": type, "format": Value(format)]]
      }
      return definition("Apple", group: "a.com", versions: [version("v1", schema: schema)])
    }
    let odd: Value = with(("string", "date-time"), ("string", "url"), ("integer", "int32"), ("integer", "uint"))
    let warnings: [String] = SchemaFormats.warnings(about: odd, from: .null)
    #expect(warnings == [#"unrecognized format "uint""#, #"unrecognized format "url""#])
    #expect(SchemaFormats.warnings(about: odd, from: with(("string", "url"))) == [#"unrecognized format "uint""#])
  }

  @Test("say in their status whether a group of Kubernetes has approved them")
  func approval() {
    func condition(_ group: String, _ annotation: Value) -> [Value] {
      var definition: Value = definition("Apple", group: group, versions: [version("v1")])
      definition["metadata"]["annotations"]["api-approved.kubernetes.io"] = annotation
      CustomResourceDefinitionStrategy.noteApproval(of: &definition, now: Timestamp(secondsSinceEpoch: 0))
      return AnyObjectView(definition).conditions.flatMap { [$0["status"], $0["reason"]] }
    }
    #expect(condition("fruit.k8s.io", "https://example.com/1") == ["True", "ApprovedAnnotation"])
    #expect(condition("fruit.k8s.io", "unapproved, a trial") == ["False", "UnapprovedAnnotation"])
    #expect(condition("a.com", "unapproved") == [])
  }

  @Test("don't show in one version what only another one knows")
  func otherFields() throws {
    func schema(_ fields: String...) -> Value {
      var spec: Value = ["type": "object", "properties": [:]]
      for field in fields { spec["properties"][field] = ["type": "string"] }
      return ["type": "object", "properties": ["spec": spec]]
    }
    let versions: Value = [
      version("v1", schema: schema("colour", "size")), version("v2", ["storage": false], schema: schema("colour")),
    ]
    let stored: Value = [
      "apiVersion": "a.com/v1", "kind": "Apple", "metadata": ["name": "a"], "spec": ["colour": "red", "size": "big"],
    ]
    let served = CustomResource.resources(of: definition("Apple", group: "a.com", versions: versions))
      .map { $0.read(stored) }
    #expect(served.map { $0["apiVersion"] } == ["a.com/v2", "a.com/v1"])
    #expect(served.map { $0["spec"] } == [["colour": "red"], stored["spec"]])
    #expect(served.allSatisfy { $0["metadata"] == ["name": "a"] })
  }

  @Test(
    "have texts of the form that the schema names",
    arguments: [
      ("date-time", "2024-01-01T00:00:00Z", "2024"), ("date", "2024-02-29", "2023-02-29"), ("duration", "1h3m", "soon"),
      ("duration", "2 weeks", "2 moons"), ("byte", "YQ==", "%%"), ("ipv4", "10.0.0.1", "10.0.0"),
      ("ipv6", "2001:db8::1", "10.0.0.1"), ("cidr", "10.0.0.0/8", "10.0.0.0"), ("mac", "00:00:5e:00:53:01", "00:00"),
      ("uuid", "00000000-0000-4000-8000-00000000000A", "1"), ("email", "a@example.com", "example.com"),
      ("email", "Ann <a@example.com>", "a b@c"), ("hostname", "a.example.com", "-a.example.com"),
      ("uri", "https://example.com/a?b", "example"), ("uri", "/a", "a b"), ("colour", "anything", nil),
    ] as [(String, String, String?)])
  func formats(_ format: String, _ good: String, _ bad: String?) {
    let schema = StructuralSchema(["type": "string", "format": Value(format)])
    #expect(schema.validate(Value(good), FieldPath("spec.a")).isEmpty)
    // Nothing is skipped: a format without a bad example accepts every string.
    guard let bad else { return }
    #expect(
      schema.validate(Value(bad), FieldPath("spec.a")).map(\.description)
        == ["spec.a: Invalid value: \(quoted(bad)): spec.a in body must be of type \(format): \(quoted(bad))"])
  }

  // MARK: OpenAPI

  private static let schema: Value = [
    "description": "A fruit.", "type": "object",
    "properties": [
      "spec": [
        "description": "What it is like.", "type": "object", "required": ["size"],
        "properties": [
          "size": ["type": "integer", "minimum": 1, "default": 5],
          "colour": ["type": "string", "enum": ["red", "green"], "nullable": true],
          "worm": [
            "type": "object", "x-kubernetes-preserve-unknown-fields": true,
            "properties": ["age": ["type": "integer"]],
          ],
          "weight": ["x-kubernetes-int-or-string": true, "anyOf": [["type": "integer"], ["type": "string"]]],
        ],
      ]
    ],
  ]

  private static let name = "com.a.v1.Apple"
  private static let added = ["apiVersion", "kind", "metadata"]

  /// The published definitions, and what was added to the schema in them.
  private func published(_ schema: Value) throws -> (second: Value, third: Value) {
    var scheme = Scheme.builtIn
    let definition = definition("Apple", group: "a.com", versions: [version("v1", schema: schema)])
    for resource in CustomResource.resources(of: definition) { scheme.register(resource) }
    let third = try #require(OpenAPIDocument(scheme).document(GroupVersion(group: "a.com", version: "v1")))
    let schemas = third["components"]["schemas"]
    // Nothing of it stands apart.
    #expect(schemas.members.map(\.key).filter { $0.hasPrefix("com.a.") } == [Self.name, Self.name + "List"])
    #expect(
      schemas[Self.name + "List"]["properties"]["items"]["items"]
        == ["allOf": [["$ref": "#/components/schemas/com.a.v1.Apple"]]])
    let second = OpenAPIVersion2(scheme, patchKinds: [.merge]).document(version: "v1.32.0")
    return (second["definitions"][Self.name], schemas[Self.name])
  }

  /// The schema without what every published one has besides.
  private func own(_ definition: Value) -> Value {
    #expect(definition["x-kubernetes-group-version-kind"] == [["group": "a.com", "version": "v1", "kind": "Apple"]])
    var own = definition
    own.remove("x-kubernetes-group-version-kind")
    for name in Self.added {
      #expect(own["properties"].has(name))
      own["properties"].remove(name)
    }
    return own
  }

  @Test("are published as their definitions describe them")
  func openAPI() throws {
    let (second, third) = try published(Self.schema)
    #expect(own(third) == Self.schema)
    #expect(
      third["properties"]["metadata"]["allOf"]
        == [["$ref": "#/components/schemas/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"]])

    // Version 2 has neither alternatives nor null, and its clients refuse fields that aren't listed.
    var reduced = Self.schema
    reduced["properties"]["spec"]["properties"]["colour"] = ["enum": ["red", "green"]]
    reduced["properties"]["spec"]["properties"]["worm"].remove("properties")
    reduced["properties"]["spec"]["properties"]["worm"].remove("type")
    reduced["properties"]["spec"]["properties"]["weight"] = ["x-kubernetes-int-or-string": true]
    #expect(own(second) == reduced)
    #expect(
      second["properties"]["metadata"]["$ref"]
        == "#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta")
  }

  @Test("that keep every field are published to old clients without any")
  func unknownFields() throws {
    var schema = Self.schema
    schema["x-kubernetes-preserve-unknown-fields"] = true
    let (second, third) = try published(schema)
    #expect(
      second == [
        "type": "object",
        "x-kubernetes-group-version-kind": [["group": "a.com", "version": "v1", "kind": "Apple"]],
      ])
    #expect(own(third) == schema)
  }

  @Test("leave out of what they publish what no client could read")
  func malformed() throws {
    let spec: Value = ["type": 5, "$ref": "#/nowhere", "required": [1], "items": "x", "description": "Odd."]
    let (second, third) = try published(["type": "object", "properties": ["spec": spec, "other": 7]])
    for definition in [second, third] {
      #expect(own(definition)["properties"] == ["spec": ["description": "Odd."]])
    }
  }

  @Test("with whole objects in them say what these have")
  func embedded() throws {
    let (second, third) = try published([
      "type": "object",
      "properties": ["template": ["type": "object", "x-kubernetes-embedded-resource": true]],
    ])
    for definition in [second, third] {
      let template = definition["properties"]["template"]
      #expect(Set(template["properties"].members.map(\.key)) == Set(Self.added))
      #expect(template["required"] == ["kind", "apiVersion"])
    }
  }

  @Test("with whole objects in them want these to say what they are, and to have real metadata")
  func embeddedObjects() throws {
    let schema = StructuralSchema([
      "type": "object",
      "properties": [
        "template": [
          "type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true,
        ]
      ],
    ])
    let decoded = try schema.decode([
      "template": ["kind": "Pod", "metadata": ["name": "a", "colour": "red", "labels": ["a": "b c"]], "more": 1]
    ])
    #expect(decoded.unknownFields == ["template.metadata.colour"])
    #expect(decoded.value["template"]["more"] == 1)
    let errors = schema.validate(decoded.value, .root).map(\.description)
    #expect(errors.count == 2)
    #expect(errors.first == "template.apiVersion: Required value")
    #expect(errors.last?.hasPrefix("template.metadata.labels: Invalid value: \"b c\"") == true)
    #expect(schema.validate(["template": ["apiVersion": "v1", "kind": "Pod", "metadata": 1]], .root).count == 1)
  }
}
