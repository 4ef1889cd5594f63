import KubeAPI
import Testing

@testable import Scheduler

@Suite struct NodeChoiceTests {
  /// Each node is in its own zone, which is named after the node.
  private func snapshot(_ names: [String]) -> ClusterSnapshot {
    let nodes: [Value] = names.map {
      [
        "metadata": ["name": Value($0), "labels": [Topology.zoneKey: Value($0)]],
        "status": ["allocatable": ["cpu": "1"]],
      ]
    }
    return ClusterSnapshot(nodes: nodes, pods: [], namespaces: [])
  }

  private func feasible(_ spec: Value, _ snapshot: ClusterSnapshot) -> [String] {
    ScheduleResult.decide(PodView(["spec": spec]), snapshot).statuses.filter(\.reasons.isEmpty).map(\.node)
  }

  @Test(arguments: ["Honor", "Ignore"]) func `a spread counts the nodes that the pod selects`(policy: String) {
    var snapshot = snapshot(["a", "b"])
    snapshot.place(RandomObjects.pod("first", cpu: "0"), on: "a")
    let unlabeled: Value = ["matchExpressions": [["key": "app", "operator": "DoesNotExist"]]]
    let rule: Value = [
      "topologyKey": Value(Topology.zoneKey), "maxSkew": 1, "labelSelector": unlabeled,
      "nodeAffinityPolicy": Value(policy),
    ]
    let spec: Value = ["nodeSelector": [Topology.zoneKey: "a"], "topologySpreadConstraints": [rule]]
    #expect(feasible(spec, snapshot) == (policy == "Honor" ? ["a"] : []))
  }

  @Test func `a pod follows the volume that is reserved for its claim, and a bound volume's zones`() {
    var snapshot = snapshot(["a", "b", "c"])
    let spec: Value = ["volumes": [["persistentVolumeClaim": ["claimName": "data"]]]]
    var claim: Value = ["metadata": ["name": "data"], "spec": ["storageClassName": "disks"]]
    var volume: Value = ["metadata": ["name": "disk"], "spec": ["claimRef": ["namespace": "", "name": "data"]]]
    volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"] = [
      ["matchFields": [["key": "metadata.name", "operator": "NotIn", "values": ["a"]]]]
    ]
    let classes = [StorageClassView(["metadata": ["name": "disks"], "volumeBindingMode": "WaitForFirstConsumer"])]
    snapshot.storage = PodStorage(claims: [VolumeClaimView(claim)], volumes: [VolumeView(volume)], classes: classes)
    #expect(feasible(spec, snapshot) == ["b", "c"])

    // A reserved volume that doesn't fit leaves the claim to a free one, which every node reaches.
    let needs: [(String, Value)] = [
      ("volumeMode", "Block"), ("volumeAttributesClassName", "fast"), ("resources", ["requests": ["storage": "1Gi"]]),
      ("accessModes", ["ReadWriteMany"]),
    ]
    for (field, value) in needs {
      var demanding: Value = claim
      demanding["spec"][field] = value
      var free: Value = ["metadata": ["name": "free"], "spec": demanding["spec"], "status": ["phase": "Available"]]
      free["spec"]["capacity"] = ["storage": "1Gi"]
      snapshot.storage = PodStorage(
        claims: [VolumeClaimView(demanding)], volumes: [VolumeView(volume), VolumeView(free)], classes: classes)
      #expect(feasible(spec, snapshot) == ["a", "b", "c"], "\(field)")
    }

    claim["metadata"]["annotations"]["pv.kubernetes.io/bind-completed"] = "yes"
    (claim["spec"]["volumeName"], claim["status"]["phase"]) = ("disk", "Bound")
    volume["metadata"]["labels"] = [Topology.zoneKey: "a__c"]
    snapshot.storage = PodStorage(claims: [VolumeClaimView(claim)], volumes: [VolumeView(volume)])
    #expect(feasible(spec, snapshot) == ["c"])
  }

  @Test func `preemption compares a hundred nodes, and more while each would violate a budget`() {
    var snapshot = snapshot((100...200).map(String.init))
    for number in 100...200 {
      var pod = RandomObjects.pod("p\(number)", cpu: "1").object
      pod["spec"]["priority"] = Value(-number)
      if number < 200 { pod["metadata"]["labels"]["app"] = "guarded" }
      snapshot.place(PodView(pod), on: String(number))
    }
    // The search for the empty uid begins at the first node.
    #expect(["", "x"].map { Preemption.decide(RandomObjects.pod($0, cpu: "1"), snapshot)?.node } == ["199", "200"])
    let budget: Value = ["spec": ["selector": ["matchLabels": ["app": "guarded"]]]]
    #expect(Preemption.decide(RandomObjects.pod("", cpu: "1"), snapshot, budgets: [budget])?.node == "200")
  }
}
