import CEL
import Testing

@testable import CommonKinds
@testable import KubeAPI
@testable import KubeKinds
@testable import KubeSchema

/// Small requests that stand for gigabytes of defaults, errors or paths.
@Suite("What a request grows into", .timeLimit(.minutes(60))) struct GrowthTests {
  private static let limit: Int = Value.Limits.requestBytes
  private static let long: String = String(repeating: "k", count: 100_000)

  private func empties(_ count: Int) -> Value { .array([Value](repeating: [:], count: count)) }

  private func pods() throws -> ResourceDefinition {
    try #require(Scheme.builtIn.resource(GroupVersion(group: "", version: "v1"), "pods"))
  }

  private func pod(containers: Int) -> Value {
    ["metadata": ["name": "p", "namespace": "n"], "spec": ["containers": empties(containers)]]
  }

  /// Expects that the object is refused for exceeding the limit, and that defaulting stopped soon after the limit.
  private func expectStopped(_ object: Value) {
    #expect(throws: StatusError.self) { try object.checkGrowth("") }
    #expect(!object.isLonger(than: 2 * Self.limit))
  }

  @Test("is measured without being written") func length() {
    let value: Value = ["a": [1, "text", true, nil, [], [:]], "b": ["c": "d"]]
    #expect(value.jsonLength(upTo: 1_000) == value.json.count)
    let huge = (0..<60).reduce(value) { inner, _ in [inner, inner] }
    #expect(huge.isLonger(than: 10_000))
    #expect("aäö".abbreviated(to: 4) == "aä..." && "aäö".abbreviated(to: 5) == "aäö")
  }

  @Test("by defaults is bounded") func defaults() throws {
    let text: Value = ["type": "string", "default": Value(String(repeating: "x", count: 10_000))]
    var list = empties(200_000)
    #expect(
      !StructuralSchema(["type": "array", "items": ["type": "object", "properties": ["a": text]]]).applyDefaults(&list))
    expectStopped(list)

    // Ten levels of defaults, each of which has ten places for the next one.
    let nested = (0..<10).reduce(text) { inner, _ in
      ["type": "array", "default": empties(10), "items": ["type": "object", "properties": ["a": inner]]]
    }
    var nothing = Value.null
    #expect(!StructuralSchema(nested).applyDefaults(&nothing))
    expectStopped(nothing)

    var large = pod(containers: 100_000)
    try pods().applyDefaults(&large)
    expectStopped(large)
  }

  @Test("by limit ranges is bounded") func limitRanges() {
    let amounts = Value.Object((0..<100).map { ("example.com/" + String(repeating: "r", count: 60) + "\($0)", "1") })
    let ranges = LimitRanges([
      ["spec": ["limits": [["type": "Container", "default": .object(amounts), "min": .object(amounts)]]]]
    ])
    var large = pod(containers: 5_000)
    #expect((ranges.refusal(of: PodView(large))?.utf8.count ?? .max) < 100_000)
    ranges.complete(&large)
    #expect(large.isLonger(than: Self.limit) && !large.isLonger(than: 3 * Self.limit))
  }

  @Test("by errors is bounded while they are collected, and in the answer") func errors() throws {
    let (resource, invalid) = (try pods(), pod(containers: 2_000))
    let collected = resource.strategy.validate(invalid)
    #expect(collected.count == FieldErrors.Limits.collected + 1 && collected.last == .overflow)
    let error = try #require(#expect(throws: StatusError.self) { try resource.validate(invalid) })
    #expect(error.details?.causes.count == FieldErrors.Limits.listed + 1)
    #expect(error.message.hasSuffix("<nil>: Too many: further errors are not listed]"))
    // The errors that weren't collected may be new ones.
    #expect(collected.tolerating(collected) == [.overflow])

    // Each error repeats a long key, a long value and a long list of choices.
    let choice: Value = ["type": "string", "enum": [Value(Self.long + "x")]]
    let schema = StructuralSchema(["type": "object", "additionalProperties": ["type": "array", "items": choice]])
    let errors = schema.validate([Self.long: .array([Value](repeating: Value(Self.long), count: 30))], .root)
    #expect(errors.count == 30 && errors.allSatisfy { $0.description.utf8.count < 14 << 10 })
    let answer = StatusError.invalid(resource.kind, name: "p", errors).value
    #expect(!answer.isLonger(than: 3 * FieldErrors.Limits.listedBytes))
  }

  @Test("by the mistakes of an expression is bounded") func mistakes() {
    let schema = StructuralSchema(["type": "string"])
    let rule = ValidationRule(["rule": Value("[" + String(repeating: "a,", count: 2_000) + "]")], .string, schema)
    #expect((8_000..<30_000).contains(rule.problem?.utf8.count ?? 0))
  }

  @Test("by the paths of unknown and repeated fields is bounded") func paths() throws {
    let fields = Value.Object((0..<2_000).map { ("f\($0)", 1) })
    let schema = StructuralSchema(["type": "object", "additionalProperties": ["type": "object"]])
    let unknown = try schema.decode([Self.long: .object(fields)]).unknownFields
    let repeated = try Value.parse(Array(#"{"\#(Self.long)": {"a": 1, "a": 2}}"#.utf8)).duplicates
    #expect(unknown.count == Value.Limits.strictErrors && repeated.count == 1)
    #expect((unknown + repeated).allSatisfy { $0.utf8.count <= FieldErrors.Limits.pathBytes + 3 })
  }
}
