import KubeAPI
import Testing

@testable import Controllers

@Suite("Aggregated cluster roles")
struct RoleAggregationTests {
  private func role(_ name: String, _ verbs: [String], joins: Bool = true) -> Value {
    var role: Value = ["metadata": ["name": Value(name)]]
    if joins { role["metadata"]["labels"]["birds"] = "true" }
    role["rules"] = .array(verbs.map { ["verbs": [Value($0)]] })
    return role
  }

  @Test("have the rules of the roles that they select, by name and each once, and no others")
  func rules() {
    var keeper = role("keeper", ["own"])
    keeper["aggregationRule"]["clusterRoleSelectors"] = [["matchLabels": ["birds": "true"]]]
    let others = [role("b", ["ring", "feed"]), role("a", ["feed"]), role("c", ["sell"], joins: false)]
    let changed = RoleAggregationController.changes(among: others + [keeper])
    #expect(changed.map { $0["rules"] } == [role("", ["feed", "ring"])["rules"]])
    #expect(RoleAggregationController.changes(among: others + changed).isEmpty)
    #expect(RoleAggregationController.changes(among: changed).map { $0["rules"].isEmpty } == [true])
  }
}
