import CEL
import KubeAPI
import Testing

@testable import KubeKinds
@testable import KubeSchema

/// What Kubernetes 1.37 changes about the rules of custom resources.
@Suite struct RuleVersionTests {
  @Test func aNameIsBoundedInTheEstimate() {
    func cost(_ field: String, at version: KubernetesVersion) -> Double? {
      let rule: Value = ["rule": Value("self.metadata.\(field).contains('abcdefghij')")]
      let schema: StructuralSchema = StructuralSchema(["type": "object", "x-kubernetes-validations": [rule]])
      return RuleCosts(schema, at: version).entries.first?.cost
    }
    for field in ["name", "generateName"] {
      #expect(cost(field, at: .v136) ?? 0 > 100_000)
      #expect(cost(field, at: .v137) ?? .infinity < 200)
    }
  }

  @Test func aSetDiffersFromAListThatRepeatsOneOfItsElements() throws {
    let schema: StructuralSchema = StructuralSchema([
      "type": "array", "items": ["type": "integer"], "x-kubernetes-list-type": "set",
    ])
    func isEqual(to other: Value, at version: KubernetesVersion) throws -> Bool {
      try StructuralSchema.$ruleVersion.withValue(version) { try schema.datum([1, 2]).isEqual(to: Datum(other)) }
    }
    #expect(try isEqual(to: [1, 1], at: .v136))
    #expect(try !isEqual(to: [1, 1], at: .v137))
    #expect(try isEqual(to: [2, 1], at: .v137))
  }
}
