import KubeAPI
import Testing

@testable import Controllers

@Suite struct DaemonSetPlanTests {
  private let nodes = ["a", "b"].map { NodeView(["metadata": ["name": Value($0)]]) }

  private func pod(hash: Value) -> PodView {
    PodView(["metadata": ["name": "p", "labels": [RevisionPlan.hashLabel: hash]], "spec": ["nodeName": "a"]])
  }

  @Test func `a template with a node's name runs only there`() {
    let set = AnyObjectView(["spec": ["template": ["spec": ["nodeName": "b"]]]])
    #expect(DaemonSetPlan.decide(set, pods: [], nodes: nodes, hash: "new", now: .distantPast).create == ["b"])
  }

  @Test func `the status keeps its count of collisions`() {
    let set = AnyObjectView(["status": ["collisionCount": 2]])
    #expect(
      DaemonSetPlan.decide(set, pods: [], nodes: [], hash: "new", now: .distantPast).status["collisionCount"] == 2)
  }

  @Test func `a surge passes over a node that takes no new pods`() {
    let set = AnyObjectView(["spec": ["updateStrategy": ["rollingUpdate": ["maxSurge": 1, "maxUnavailable": 0]]]])
    let tainted = NodeView(["metadata": ["name": "a"], "spec": ["taints": [["key": "k", "effect": "NoSchedule"]]]])
    let plan = DaemonSetPlan.decide(
      set, pods: [pod(hash: "old")], nodes: [tainted, nodes[1]], hash: "new", now: .distantPast)
    #expect(plan.create == ["b"] && plan.delete.isEmpty)
  }

  @Test func `a terminating pod beside an available one doesn't lift the limit of unavailable pods`() {
    let pods = ["a", "b"].flatMap { node in
      let running: Value = [
        "metadata": ["name": Value(node), "labels": [RevisionPlan.hashLabel: "old"]], "spec": ["nodeName": Value(node)],
        "status": ["phase": "Running", "conditions": [["type": "Ready", "status": "True"]]],
      ]
      var terminating = running
      terminating["metadata"] = ["name": Value("\(node)-surplus"), "deletionTimestamp": "2020-01-01T00:00:00Z"]
      return [PodView(running), PodView(terminating)]
    }
    #expect(
      DaemonSetPlan.decide(AnyObjectView([:]), pods: pods, nodes: nodes, hash: "new", now: .distantPast).delete == ["a"]
    )
  }

  @Test func `only the pods of a duplicate revision count as current`() {
    let (set, history) = (AnyObjectView(["metadata": ["name": "logs"]]), RevisionPlan(duplicates: ["logs-twin"]))
    let pods = history.relabeled(["twin", "old"].map { pod(hash: $0) }, as: "new") {
      "\(set.name)-\($0.labels[RevisionPlan.hashLabel].string ?? "")"
    }
    #expect(pods.map { $0.labels[RevisionPlan.hashLabel] } == ["new", "old"])
  }
}
