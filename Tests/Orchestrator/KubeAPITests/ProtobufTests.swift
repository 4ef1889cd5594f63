import KubeAPI
import KubeKinds
import KubeSchema
import Testing

/// Kubernetes' protobuf bodies. Whole objects from real clients are in APIServerTests' transcripts.
@Suite("Protobuf bodies")
struct ProtobufTests {
  /// A field with bytes.
  private static func field(_ number: UInt8, _ bytes: [UInt8]) -> [UInt8] {
    [number << 3 | 2, UInt8(bytes.count)] + bytes
  }
  private static func field(_ number: UInt8, _ text: String) -> [UInt8] {
    field(number, Array(text.utf8))
  }
  private static func body(_ apiVersion: String, _ kind: String, _ object: [UInt8]) -> [UInt8] {
    [0x6B, 0x38, 0x73, 0] + field(1, field(1, apiVersion) + field(2, kind)) + field(2, object)
  }

  /// Metadata with a name, empty fields that Go writes all the same, and no creation time.
  private static let metadata = field(
    1, field(1, "c") + field(2, "") + field(8, []) + field(11, field(1, "app") + field(2, "web")))

  private static let configMap = body(
    "v1", "ConfigMap",
    metadata + field(2, field(1, "key") + field(2, "value")) + field(2, field(1, "empty"))
      + field(3, field(1, "raw") + field(2, [0, 255])))

  @Test("A ConfigMap: text, bytes and maps, and nothing where Go has an empty field")
  func configMap() throws {
    #expect(
      try ProtobufObject.decode(Self.configMap) == [
        "kind": "ConfigMap", "apiVersion": "v1",
        "metadata": ["name": "c", "labels": ["app": "web"]],
        "data": ["key": "value", "empty": ""], "binaryData": ["raw": "AP8="],
      ])
  }

  @Test("A pod: embedded messages, numbers or text, zeros that are meant and zeros that are not")
  func pod() throws {
    // Volume {1: name, 2: VolumeSource {2: EmptyDir}}; grace 0 is a pointer's, hostNetwork false isn't.
    let volume = Self.field(1, Self.field(1, "v") + Self.field(2, Self.field(2, [])))
    let probe = Self.field(
      10,
      Self.field(
        1,
        Self.field(
          2, Self.field(1, "/") + Self.field(2, [0x08, 1, 0x10, 0] + Self.field(3, "web"))))
    )
    let container = Self.field(2, Self.field(1, "main") + probe + [0x80, 0x01, 0])
    let spec = Self.field(2, volume + container + [0x20, 0] + [0x58, 0])
    let pod = try ProtobufObject.decode(Self.body("v1", "Pod", Self.metadata + spec))
    #expect(
      pod["spec"] == [
        "volumes": [["name": "v", "emptyDir": [:]]],
        "containers": [
          ["name": "main", "livenessProbe": ["httpGet": ["path": "/", "port": "web"]]]
        ],
        "terminationGracePeriodSeconds": 0,
      ])
  }

  @Test("A policy's rule, whose fields lie in messages within its message")
  func policy() throws {
    // NamedRuleWithOperations {1: names, 2: RuleWithOperations {1: operations, 2: Rule {1: groups, 3: resources}}}.
    let rule =
      Self.field(1, "web")
      + Self.field(
        2,
        Self.field(1, "CREATE")
          + Self.field(2, Self.field(1, "apps") + Self.field(3, "deployments")))
    let spec = Self.field(2, Self.field(2, Self.field(3, rule)))
    let policy = try ProtobufObject.decode(
      Self.body(
        "admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy", Self.metadata + spec))
    #expect(
      policy["spec"]["matchConstraints"]["resourceRules"] == [
        [
          "resourceNames": ["web"], "operations": ["CREATE"], "apiGroups": ["apps"],
          "resources": ["deployments"],
        ]
      ])
  }

  @Test("Text that is cut within a letter is taken, as Go's JSON would have it")
  func cutText() throws {
    let event = try ProtobufObject.decode(Self.body("v1", "Event", Self.field(4, [0x61, 0xC3])))
    #expect(event["message"] == "a\u{FFFD}")
  }

  // MARK: Writing

  /// An object with every field.
  private static func example(_ type: FieldType, _ name: String = "") -> Value {
    switch type {
    case .string: name == "window" ? "1.5s" : Value("é\n\"" + name)
    case .bool: true
    case .int32: -7
    case .int64, .double: Value(Int64(1) << 40)
    case .bytes: "AP8="
    case .time: "1970-01-01T00:00:00Z"
    case .microTime: "2026-01-02T03:04:05.000006Z"
    case .quantity: "1500m"
    case .intOrString: name.count % 2 == 0 ? 0 : "5%"
    case .any: name == "openAPIV3Schema" ? schema : ["f:a": [1, "]"]]
    case .array(let element): [example(element, name)]
    case .map(let element): ["a\\": example(element), "b": example(element)]
    case .object(let id):
      .object(
        Value.Object(
          SchemaCatalog.kubernetes[id].fields.filter { !$0.numbers.isEmpty }.map {
            ($0.name, example($0.type, $0.name))
          }
        ))
    }
  }

  private static let schema: Value = [
    "maximum": 1.5, "minimum": -3, "enum": [1, nil], "items": ["items": [["type": "string"]]], "additionalItems": false,
    "additionalProperties": ["default": ["a": 1]], "dependencies": ["a": ["b"], "c": ["nullable": true]],
  ]

  @Test("Every field of every kind is read as it was written")
  func roundTrip() throws {
    for resource in Scheme.builtIn.resources {
      var object = Self.example(.object(resource.schema.id))
      object["kind"] = Value(resource.kind.kind)
      object["apiVersion"] = Value(resource.kind.apiVersion)
      let form = try #require(ProtobufForm(resource.kind), "\(resource.kind)")
      #expect(try ProtobufObject.decode(form.body(form.message(json: object.json))) == object, "\(resource.kind)")
    }
  }

  @Test("A body, a list and an event, byte by byte; null and unknown fields are left out")
  func written() throws {
    let form = try #require(ProtobufForm(GroupVersionKind(group: "", version: "v1", kind: "ConfigMap")))
    let json = #"{"kind":"ConfigMap", "x":[{"}":1}], "metadata":{"name":"c","uid":null},"immutable":false}"#
    let message = form.message(json: Array(json.utf8))
    #expect(message == Self.field(1, Self.field(1, "c")) + [0x20, 0])
    let body = Self.body("v1", "ConfigMap", message)
    #expect(form.body(message) == body)
    #expect(
      form.list([message], metadata: ["resourceVersion": "7"])
        == Self.body("v1", "ConfigMapList", Self.field(1, Self.field(2, "7")) + Self.field(2, message)))
    var bytes: [UInt8] = []
    form.appendEvent("ADDED", message, hasLength: true, to: &bytes)
    let event = Self.field(1, "ADDED") + Self.field(2, Self.field(1, body))
    #expect(bytes == [0, 0, 0, UInt8(event.count)] + event)
    #expect(ProtobufForm.partialMetadata.message(json: Array(json.utf8)) == Self.field(1, Self.field(1, "c")))
    for length in 0..<json.utf8.count { _ = form.message(json: Array(json.utf8.prefix(length))) }
  }

  @Test("What is cut off or garbled is an error or an object, never a trap")
  func garbled() {
    for length in 0..<Self.configMap.count {
      _ = try? ProtobufObject.decode(Array(Self.configMap.prefix(length)))
    }
    for position in Self.configMap.indices {
      for value in [0, 0x7F, 0x80, 0xFF] as [UInt8] {
        var bytes = Self.configMap
        bytes[position] = value
        _ = try? ProtobufObject.decode(bytes)
      }
    }
  }

  @Test("A body says what is wrong with it")
  func errors() {
    func message(_ bytes: [UInt8]) -> String {
      do { return "\(try ProtobufObject.decode(bytes))" } catch { return error.message }
    }
    #expect(message(Array("{}".utf8)).hasPrefix("provided data does not appear to be a protobuf"))
    #expect(
      message(Self.body("v7", "Thing", [])) == #"no kind "Thing" is registered for version "v7""#)
    #expect(message(Self.body("v1", "Pod", [0x0A, 0x7F])).hasPrefix("unable to decode"))
    // Messages within messages, without end: a pod's schema has none, JSON schemas have.
    #expect(message([0x6B, 0x38, 0x73, 0]) == "the object lacks apiVersion or kind")
  }
}
