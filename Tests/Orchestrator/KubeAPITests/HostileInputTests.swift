import KubeAPI
import KubeSchema
import KubeYAML
import Primitives
import Testing
import YAMLReader

/// Inputs within a request's size that would overflow a number or take quadratic time.
@Suite(.timeLimit(.minutes(60))) struct HostileInputTests {
  @Test func anIntervalOfManyPartsIsRefusedBeforeItOverflows() {
    #expect(throws: CronSchedule.Failure.self) {
      try CronSchedule("@every " + String(repeating: "9999999999h", count: 260_000))
    }
  }

  @Test func onlyTheFirstThousandRepeatedKeysAreLookedAt() throws {
    let parsed = try Value.parse(Array(("{" + String(repeating: #""a":1,"#, count: 1_001) + #""b":1,"b":2}"#).utf8))
    #expect(parsed.duplicates == ["a"])
    #expect(parsed.value == ["a": 1, "b": 2])
  }

  @Test func manyOrderDirectivesAreRemovedAtOnce() throws {
    let schema = try #require(SchemaCatalog.kubernetes.schema(named: "meta.v1.ObjectMeta"))
    let directives = Value.Object((0..<50_000).map { ("$setElementOrder/\($0)", Value.array([])) })
    let original: Value = ["labels": ["a": "b"]]
    #expect(try StrategicMergePatch.apply(["labels": .object(directives)], to: original, schema: schema) == original)
  }

  @Test func nestedMergeKeysAreBounded() {
    let members = (0..<7_000).map { "k\($0): 1" }.joined(separator: ",")
    let text = String(repeating: "{<<: ", count: 100) + "{\(members)}" + String(repeating: "}", count: 100)
    let error = #expect(throws: YAML.Failure.self) { try YAML.parse(Array(text.utf8)) }
    #expect(error?.message == "yaml: line 1: document contains excessive merging")
  }

  @Test(arguments: ["-0::1", "::-00", "+1::"])
  func aGroupOfAnAddressHasNoSign(text: String) { #expect(!IPAddress.isValid(text)) }
}
