import KubeAPI
import Testing

@testable import Doctor

@Suite struct SignInUpgradeTests {
  @Test(arguments: [
    ("cluster-admin", "Group", "system:masters", true), ("cluster-admin", "Group", "kubeadm:cluster-admins", true),
    ("cluster-admin", "ServiceAccount", "robot", true), ("view", "Group", "ops", true),
    ("cluster-admin", "Group", "ops", false), ("cluster-admin", "User", "ann@example.com", false),
  ])
  func `an upgrade waits until the administrators have a binding`(role: String, kind: String, name: String, waits: Bool)
  {
    let binding: Value = ["roleRef": ["name": Value(role)], "subjects": [["kind": Value(kind), "name": Value(name)]]]
    let finding = UpgradeSurvey.finding(ofProviders: ["https://id.test"], bindings: [binding])
    #expect(finding.status == (waits ? .failure : .warning))
    #expect(finding.cause.contains("https://id.test"))
  }

  @Test func `a server's own flags are read in both spellings`() {
    let flags = UpgradeSurvey.flags(in: ["martlet", "apiserver", "--a=b=c", "--d", "e", "--a="])
    #expect(flags == ["a": ["b=c", ""], "d": ["e"]])
  }
}
