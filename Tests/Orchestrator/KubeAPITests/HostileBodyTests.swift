import KubeAPI
import KubeKinds
import KubeSchema
import KubeYAML
import Testing

#if canImport(Glibc)
  import Glibc
#endif

/// Bodies that anybody may send who may ask the API server anything. Each of these once ended it, or kept it for minutes.
@Suite("Hostile bodies") struct HostileBodyTests {
  @Test("Texts with colons are texts, as in Go's YAML, and no numbers to the base of 60")
  func colons() throws {
    let yaml = "at: 12:30\nmac: 00:11:22:33:44:55\nlong: 1:1:1:1:1:1:1:1:1:1:1:1\nport: 8080\n"
    let value = try YAML.parse(Array(yaml.utf8))
    #expect(value["at"] == "12:30" && value["mac"] == "00:11:22:33:44:55" && value["port"] == 8080)
    #expect(value["long"] == "1:1:1:1:1:1:1:1:1:1:1:1")
    #expect(try YAML.parse(Array(YAML.text(of: value).utf8)) == value)
  }

  @Test("A few aliases are followed; many stand for more than fits anywhere", .timeLimit(.minutes(60)))
  func aliases() throws {
    let few = "a: &labels {app: web}\nb: *labels\nc: *labels\n"
    #expect(try YAML.parse(Array(few.utf8))["c"]["app"] == "web")
    var bomb = "a0: &a0 [x, x]\n"
    for level in 1...12 {
      bomb += "a\(level): &a\(level) [\(Array(repeating: "*a\(level - 1)", count: 10).joined(separator: ", "))]\n"
    }
    let long = "a: &a \(String(repeating: "x", count: 100_000))\nb: [\(String(repeating: "*a, ", count: 100))]"
    let deep = (1...600).reduce("a0: &a0 x\n") { $0 + "a\($1): &a\($1) [*a\($1 - 1)]\n" }
    for text in [bomb, long, deep, String(repeating: "[", count: 10_000)] {
      #expect(throws: YAML.Failure.self) { try YAML.parse(Array(text.utf8)) }
    }
    // What only looks like some isn't any.
    let script = "run: |\n" + String(repeating: "  rm *.txt && ls *\n", count: 100)
    #expect(try YAML.parse(Array(script.utf8))["run"].string?.count == 1_700)
  }

  @Test("An index of a patch is made of digits")
  func index() throws {
    let object: Value = ["list": ["a", "b"]]
    func test(_ index: String, _ value: Value) throws -> Value {
      try JSONPatch.apply([["op": "test", "path": Value("/list/\(index)"), "value": value]], to: object)
    }
    #expect(try test("-1", "b") == object)
    for index in ["--9223372036854775808", "-9223372036854775808", "--1", "1.0", "-"] {
      #expect(throws: PatchError.self, "\(index)") { try test(index, "a") }
    }
  }

  @Test("Large protobuf lists and maps take time for what is in them, not for copies")
  func protobuf() throws {
    func varint(_ number: Int) -> [UInt8] {
      number < 128 ? [UInt8(number)] : [UInt8(number & 127) | 128] + varint(number >> 7)
    }
    func field(_ number: UInt8, _ bytes: [UInt8]) -> [UInt8] { [number << 3 | 2] + varint(bytes.count) + bytes }
    // Of the processor's time: others may have the machine meanwhile.
    func seconds() -> Int {
      var time = timespec()
      clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
      return time.tv_sec
    }
    let start = seconds()
    let count = 100_000
    var data: [UInt8] = []
    for number in 0..<count { data += field(2, field(1, Array("k\(number)".utf8)) + field(2, [])) }
    let body: [UInt8] = [0x6B, 0x38, 0x73, 0] + field(1, field(1, Array("v1".utf8)) + field(2, Array("ConfigMap".utf8)))
      + field(2, data)
    let map = try ProtobufObject.decode(body)
    #expect(map["data"].members.count == count)
    let removal = Value.object(["data": .object(Value.Object(map["data"].members.map { ($0.key, .null) }))])
    #expect(try MergePatch.apply(removal, to: map)["data"].isEmpty)
    #expect(seconds() - start < 60)
  }

  @Test("An autoscaler's annotations meet the schema of what they stand for")
  func annotations() throws {
    let resource = try #require(
      Scheme.builtIn.resource(GroupVersion(group: "autoscaling", version: "v1"), "horizontalpodautoscalers"))
    func problems(_ metrics: String) throws -> Bool {
      let autoscaler: Value = [
        "metadata": [
          "name": "a", "namespace": "default", "annotations": ["autoscaling.alpha.kubernetes.io/metrics": Value(metrics)],
        ],
        "spec": ["maxReplicas": 3, "scaleTargetRef": ["kind": "Deployment", "name": "web", "apiVersion": "apps/v1"]],
      ]
      return !resource.strategy.validate(autoscaler).isEmpty
    }
    func memory(_ percent: String) -> String {
      #"[{"type":"Resource","resource":{"name":"memory","target":{"type":"Utilization","averageUtilization":\#(percent)}}}]"#
    }
    #expect(try !problems(memory("80")))
    #expect(try problems(memory("9223372036854775807")))
    #expect(try problems(#""x""#))
  }

  @Test("A mebibyte fits into a secret, whatever its last bytes are")
  func mebibyte() throws {
    let secrets = try #require(Scheme.builtIn.resource(GroupVersion(group: "", version: "v1"), "secrets"))
    for (size, fits) in [(1 << 20, true), (1 << 20 + 1, false)] {
      let data = Value(Base64.encode([UInt8](repeating: 7, count: size)))
      #expect(secrets.strategy.validate(["type": "Opaque", "data": ["f": data]]).isEmpty == fits)
    }
  }
}
