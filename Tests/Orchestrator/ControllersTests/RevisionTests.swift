import KubeAPI
import Testing

@testable import Controllers

@Suite("A revision of a template")
struct RevisionTests {
  private let owner = AnyObjectView([
    "apiVersion": "apps/v1", "kind": "DaemonSet",
    "metadata": ["name": "agent", "namespace": "default", "uid": "1"],
    "spec": [
      "template": [
        "metadata": ["labels": ["app": "agent"]],
        "spec": ["containers": [["name": "main", "image": "agent:1", "args": ["a && b > c"]]]],
      ]
    ],
  ])

  @Test("holds the bytes that Go's types make of it")
  func bytes() throws {
    let plan = RevisionPlan.decide(owner, revisions: [], used: [])
    #expect(
      try #require(plan.create)["data"].jsonString
        == #"{"spec":{"template":{"$patch":"replace","metadata":{"labels":{"app":"agent"}},"spec":{"containers":[{"#
        + #""args":["a \u0026\u0026 b \u003e c"],"image":"agent:1","imagePullPolicy":"IfNotPresent","name":"main","#
        + #""resources":{},"terminationMessagePath":"/dev/termination-log","terminationMessagePolicy":"File"}],"#
        + #""dnsPolicy":"ClusterFirst","restartPolicy":"Always","schedulerName":"default-scheduler","#
        + #""securityContext":{},"terminationGracePeriodSeconds":30}}}}"#)
  }

  @Test("is known again, also where an earlier version wrote it")
  func known() throws {
    var template = owner.object["spec"]["template"]
    template["$patch"] = "replace"
    let old: Value = [
      "metadata": ["name": "agent-old"], "revision": 1, "data": ["spec": ["template": template]],
    ]
    let new = try #require(RevisionPlan.decide(owner, revisions: [], used: []).create)
    for (revision, name) in [(old, "agent-old"), (new, AnyObjectView(new).name)] {
      let plan = RevisionPlan.decide(owner, revisions: [revision], used: [])
      #expect(plan.create == nil && plan.currentName == name && plan.renumber == nil)
    }
  }
}
