import Foundation
import TestKit
import Testing

@testable import KubeAPI
@testable import KubeKinds
@testable import KubeSchema

/// The expected numbers and texts are those of kube-apiserver 1.34.
@Suite("The estimated cost of a rule") struct RuleCostTests {
  @Test("is kube-apiserver's") func table() throws {
    let text = try String(
      contentsOfFile: GoldenRunner(folder: "../Golden").folder + "/rule-costs.table", encoding: .utf8)
    let parts = text.split(separator: "\n").filter { !$0.hasPrefix("#") }.split(separator: "----")
    var schema = try Value(json: parts[0].joined())
    #expect(parts[1].count > 150)
    for line in parts[1] {
      let number = line.prefix { $0 != " " }
      let rule = String(line.dropFirst(number.count + 1))
      schema["x-kubernetes-validations"] = [["rule": Value(rule)]]
      let expected = try #require(Double(number.drop { !$0.isNumber }))
      let cost = RuleCosts(StructuralSchema(schema)).entries.first?.cost ?? -1
      let isSame = number.first == ">" ? cost > expected : abs(cost - expected) <= (number.first == "~" ? 10 : 0)
      #expect(isSame, "\(rule): \(cost), not \(number)")
    }
  }

  private static let root = "spec.validation.openAPIV3Schema"
  private static let advice =
    " (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are "
    + "declared)"

  /// - Parameter schemas: the schema of `spec` in each version.
  private func definition(_ schemas: Value...) -> Value {
    let versions = schemas.enumerated().map { index, spec -> Value in
      [
        "name": Value("v\(index + 1)"), "served": true, "storage": Value(index == 0),
        "schema": ["openAPIV3Schema": ["type": "object", "properties": ["spec": spec]]],
      ]
    }
    return [
      "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
      "metadata": ["name": "things.example.com"],
      "spec": [
        "group": "example.com", "scope": "Cluster", "versions": .array(versions), "conversion": ["strategy": "None"],
        "names": ["plural": "things", "singular": "thing", "kind": "Thing", "listKind": "ThingList"],
      ],
    ]
  }

  private func problems(_ definition: Value, from old: Value? = nil) throws -> [String] {
    let kind = try #require(GroupVersionKind(of: definition))
    let resource = try #require(Scheme.builtIn.resource(for: kind))
    do throws(StatusError) {
      if let old { try resource.validateUpdate(definition, from: old) } else { try resource.validate(definition) }
      return []
    } catch {
      return error.details?.causes.map { "\($0.field): \($0.message)" } ?? [error.message]
    }
  }

  /// A list of strings, with rules for each string.
  private func list(maxItems: Value = .null, maxLength: Value = .null, _ rules: [Value]) -> Value {
    var list: Value = ["type": "array", "items": ["type": "string", "x-kubernetes-validations": .array(rules)]]
    list["maxItems"] = maxItems
    list["items"]["maxLength"] = maxLength
    return list
  }

  @Test("counts once for each value, and a messageExpression once") func budget() throws {
    let path = Self.root + ".properties[spec].items.x-kubernetes-validations[0]"
    func excess(_ field: String, _ factor: String) -> [String] {
      ["\(path).\(field): Forbidden: estimated \(field) cost exceeds budget by factor of \(factor)x" + Self.advice]
    }
    // 1 + 250 × 4 / 10
    let rule: Value = ["rule": "self.contains('a')"]
    #expect(try problems(definition(list(maxItems: 99_000, maxLength: 250, [rule]))) == [])
    #expect(try problems(definition(list(maxItems: 100_000, maxLength: 250, [rule]))) == excess("rule", "1.010000"))
    // Without `maxItems`: as many strings as fit into a request.
    #expect(try problems(definition(list(maxLength: 10, [rule]))) == [])
    #expect(try problems(definition(list(maxLength: 50, [rule]))) == excess("rule", "2.2"))
    #expect(try problems(definition(list([["rule": "true", "messageExpression": "self + self"]]))) == [])
    let message: Value = [
      "rule": "true", "messageExpression": "self.replace('', '0123456789abcdef') + self + self + self",
    ]
    #expect(try problems(definition(list([message]))) == excess("messageExpression", "1.9"))
  }

  @Test("adds up to the schema's") func total() throws {
    let rules = [Value](repeating: ["rule": "self.contains('a')"], count: 11)
    #expect(try problems(definition(list(maxItems: 99_000, maxLength: 250, Array(rules.dropLast())))) == [])
    let contributions = (0..<4).map {
      "\(Self.root).properties[spec].items.x-kubernetes-validations[\($0)].rule: Forbidden: contributed to estimated "
        + "rule cost total exceeding cost limit for entire OpenAPIv3 schema"
    }
    let total =
      "\(Self.root): Forbidden: x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema exceeds "
      + "budget by factor of 1.099890x" + Self.advice
    #expect(try problems(definition(list(maxItems: 99_000, maxLength: 250, rules))) == contributions + [total])
  }

  @Test("doesn't keep a stored definition from being updated") func stored() throws {
    let (expensive, other, cheap): (Value, Value, Value) = (
      ["rule": "self.contains('a')"], ["rule": "self.contains('b')"], ["rule": "self != ''"]
    )
    let old = definition(list([expensive]))
    #expect(try problems(old).count == 3)
    // The rule moves to another index and another path, and gets cheaper.
    #expect(try problems(definition(list([cheap, expensive]), list(maxItems: 1_000, [expensive])), from: old) == [])
    #expect(try problems(definition(list([other])), from: old).count == 3)
    // A bound that made it cheap can't be taken away.
    #expect(try problems(old, from: definition(list(maxItems: 1, [expensive]))).count == 3)
  }
}
