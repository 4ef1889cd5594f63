import KubeAPI
import Testing

@testable import RequestHandlers

@Suite("Reserved names in ID tokens") struct ClaimRulesTests {
  private func user(_ name: String, _ group: String, groups mapping: Value) throws -> UserInfo {
    let entry: Value = ["claimMappings": ["username": ["claim": "sub", "prefix": ""], "groups": mapping]]
    return try ClaimRules(ConfigurationField(value: entry, path: ""))
      .user(of: ["sub": Value(name), "groups": [Value(group)]])
  }

  @Test(arguments: [
    ("ann", "system:masters"), ("ann", "system:nodes"), ("ann", "kubeadm:cluster-admins"),
    ("system:kube-controller-manager", "dev"), ("system:serviceaccount:kube-system:robot", "dev"),
  ])
  func `a provider can't claim a name of the cluster`(name: String, group: String) {
    let mappings: [Value] = [
      ["claim": "groups", "prefix": ""], ["expression": "claims.groups"],
      ["expression": "claims.groups.filter(g, g != 'system:')"],
      ["expression": "claims.groups + ['system:monitoring']"],
    ]
    for mapping in mappings {
      let failure = #expect(throws: AccessFailure.self) { try user(name, group, groups: mapping) }
      #expect("\(failure.map { "\($0)" } ?? "")".contains("is reserved for the cluster"))
    }
  }

  @Test func `an upgrade knows which mappings lose their administrators`() throws {
    func loses(_ groups: Value, rules: Value = []) throws -> Bool {
      let entry: Value = [
        "claimMappings": ["username": ["claim": "sub", "prefix": ""], "groups": groups], "userValidationRules": rules,
      ]
      return try ClaimRules(ConfigurationField(value: entry, path: "")).refusesAdministrators
    }
    #expect(try loses(["claim": "groups", "prefix": ""]))
    #expect(try loses(["expression": "claims.roles.split(',')"]))
    #expect(try !loses(["claim": "groups", "prefix": "co:"]))
    #expect(try !loses(["expression": "claims.groups.map(g, 'co:' + g)"]))
    #expect(try !loses(["expression": "claims.groups.map(g, g == 'ops' ? 'system:masters' : g)"]))
    let rule: Value = ["expression": "user.groups.all(g, !g.startsWith('system:'))"]
    #expect(try !loses(["claim": "groups", "prefix": ""], rules: [rule]))
  }

  @Test func `a prefix makes the name harmless`() throws {
    #expect(
      try user("ann", "system:masters", groups: ["claim": "groups", "prefix": "co:"]).groups == ["co:system:masters"])
  }

  @Test func `the configuration may ask for a name`() throws {
    let mapping: Value = ["expression": "claims.groups.map(g, g == 'ops' ? 'system:masters' : 'co:' + g)"]
    #expect(try user("ann", "ops", groups: mapping).groups == ["system:masters"])
    #expect(try user("ann", "masters", groups: ["claim": "groups", "prefix": "system:"]).groups == ["system:masters"])
  }
}
