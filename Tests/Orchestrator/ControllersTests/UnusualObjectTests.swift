import IngressRules
import KubeAPI
import Testing

@testable import Controllers

/// Controller decisions on objects that the transcript tests' commands can't express.
@Suite struct UnusualObjectTests {
  @Test func `a pod's ordinal counts only behind its set's name`() {
    #expect(
      ["db-1", "xy-1", "db-01", "db--1"].map { StatefulSetPlan.ordinal(of: $0, in: "db") } == [1, nil, nil, nil])
  }

  @Test func `a claim that names its volume gets no default class later`() {
    let classes = [
      StorageClassView([
        "metadata": ["name": "fast", "annotations": ["storageclass.kubernetes.io/is-default-class": "true"]]
      ])
    ]
    #expect(ClaimPlan.lateDefault(for: VolumeClaimView([:]), among: classes) == "fast")
    #expect(ClaimPlan.lateDefault(for: VolumeClaimView(["spec": ["volumeName": "own"]]), among: classes) == nil)
  }

  @Test func `a budget reports that it has no pods`() {
    func reasons(_ pods: [PodView]) -> [String] {
      let budget = AnyObjectView(["spec": ["selector": [:], "minAvailable": 1]])
      return DisruptionPlan.decide(budget, pods: pods, now: .distantPast) { _ in nil }.events.map(\.reason)
    }
    #expect(reasons([]) == ["NoPods"] && reasons([PodView([:])]).isEmpty)
  }

  @Test func `a Deployment scales although its ReplicaSets note a maximum of zero`() {
    let sets = ["a", "b"].map {
      ReplicaSetView([
        "metadata": ["name": Value($0), "annotations": [DeploymentPlan.maximumKey: "0"]], "spec": ["replicas": 1],
      ])
    }
    let deployment = DeploymentView(["spec": ["replicas": 6, "strategy": ["rollingUpdate": ["maxSurge": 0]]]])
    let sizes: [Int64] = Rollout(deployment, sets).scaleAll().map {
      if case .scale(_, let size, _, _) = $0 { size } else { 0 }
    }
    #expect(sizes.sorted() == [1, 5])
  }

  @Test func `an Ingress lacks its class only if nobody serves it`() {
    func problems(_ name: Value, status: Value = [:]) -> Int {
      let ingress = IngressView(["spec": ["ingressClassName": name], "status": ["loadBalancer": status]])
      return IngressController.classProblems(of: ingress, IngressClasses([["metadata": ["name": "known"]]])).count
    }
    #expect(
      [problems("other"), problems("known"), problems("other", status: ["ingress": [["ip": "192.0.2.1"]]])] == [
        1, 0, 0,
      ])
  }

  @Test func `a machine problem drives out only the pods that don't serve`() {
    func taints(reason: String, isReady: Value) -> Int {
      var node: Value = ["spec": ["taints": [["key": Value(NodeHealthPlan.notReadyKey), "effect": "NoExecute"]]]]
      node["status"]["conditions"] = [["type": "Ready", "status": "False", "reason": Value(reason)]]
      let pod = PodView(["status": ["conditions": [["type": "Ready", "status": isReady]]]])
      return TaintEvictionController.taints(of: NodeView(node), against: pod).count
    }
    #expect(taints(reason: NodeView.machineProblem, isReady: "True") == 0)
    #expect(taints(reason: NodeView.machineProblem, isReady: "False") == 1)
    #expect(taints(reason: "KubeletNotReady", isReady: "True") == 1)
  }
}
