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

  @Test("is deleted, the oldest first, beyond the limit and unless a pod has it")
  func limit() {
    let old: [Value] = [3, 1, 2].map { ["metadata": ["name": Value("agent-\($0)")], "revision": Value($0)] }
    let cases: [(kind: Value, limit: Value, deleted: [String])] = [
      ("StatefulSet", 1, ["agent-2"]), ("DaemonSet", 1, ["agent-2", "agent-3"]), ("StatefulSet", -1, []),
    ]
    for (kind, limit, deleted) in cases {
      var set: Value = owner.object
      (set["kind"], set["spec"]["revisionHistoryLimit"]) = (kind, limit)
      let plan: RevisionPlan = RevisionPlan.decide(AnyObjectView(set), revisions: old, used: ["agent-1"])
      #expect(plan.delete == deleted)
      #expect(plan.create?["metadata"]["labels"].has("controller.kubernetes.io/hash") == (kind == "StatefulSet"))
    }
  }

  @Test("keeps its pods when a set of another name adopts it, and shares its number with no other template")
  func adopted() throws {
    var revision: Value = try #require(RevisionPlan.decide(owner, revisions: [], used: []).create)
    (revision["metadata"]["name"], revision["metadata"]["labels"][RevisionPlan.hashLabel]) = ("former-h", "h")
    let plan: RevisionPlan = RevisionPlan.decide(owner, revisions: [revision, ["revision": 1]], used: [])
    #expect(plan.duplicates.contains("agent-h"))
    #expect(plan.renumber?.number == 2)
  }

  @Test("has its set's annotations, and another name after a collision")
  func collision() {
    var set: Value = owner.object
    set["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"] = "{}"
    set["status"]["collisionCount"] = 1
    let plan: RevisionPlan = RevisionPlan.decide(AnyObjectView(set), revisions: [], used: [])
    #expect(plan.create?["metadata"]["annotations"] == set["metadata"]["annotations"])
    #expect(plan.currentName != RevisionPlan.decide(owner, revisions: [], used: []).currentName)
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
