import KubeAPI
import Testing

@testable import Scheduler

@Suite struct PlacementSurveyTests {
  private static func node(_ number: Int) -> Value {
    [
      "metadata": ["name": Value("n\(number)"), "labels": [Topology.hostKey: Value("n\(number)")]],
      "status": ["allocatable": ["cpu": "4", "pods": "5"]],
    ]
  }

  private static func pod(_ name: String, cpu: UInt64, priority: UInt64, node: String?) -> Value {
    let container: Value = ["resources": ["requests": ["cpu": Value("\(cpu)")]]]
    return [
      "metadata": ["name": Value(name), "uid": Value(name)],
      "spec": ["containers": [container], "priority": Value(priority), "nodeName": Value(node)],
    ]
  }

  private static func survey(_ pod: Value, _ nodes: [Value], _ pods: [Value]) -> PlacementSurvey {
    var survey = PlacementSurvey(anew: PodView(pod), namespaces: [:], storage: PodStorage())
    for node in nodes { survey.add(node: node) }
    for pod in pods { survey.add(pod: pod) }
    return survey
  }

  @Test("A survey explains every pod as the whole lists do")
  func sameAsWholeLists() {
    var random = SplitMix(state: 1)
    func chance(_ odds: UInt64) -> Bool { random.next() % odds == 0 }
    let nodes = (0..<4).map(Self.node)
    let term: Value = [
      "topologyKey": Value(Topology.hostKey), "labelSelector": ["matchLabels": ["app": "a"]], "maxSkew": 1,
    ]
    var preemptions = 0
    for _ in 0..<15 {
      let pods = (0..<20).map { number in
        let node = "n\(random.next() % 4)"
        var pod = Self.pod(
          "p\(number)", cpu: random.next() % 3, priority: random.next() % 3, node: chance(8) ? nil : node)
        pod["metadata"]["labels"] = ["app": chance(2) ? "a" : "b"]
        if chance(2) { pod["status"]["nominatedNodeName"] = Value(node) }
        if chance(2) {
          pod["metadata"]["ownerReferences"] = [["kind": "ReplicaSet", "uid": "set", "controller": true]]
        }
        if chance(10) { pod["status"]["phase"] = "Succeeded" }
        if chance(5) { pod["spec"]["topologySpreadConstraints"] = [term] }
        if chance(5) { pod["spec"]["containers"][0]["ports"] = [["hostPort": 80]] }
        if chance(8) {
          pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] = [term]
        }
        return pod
      }
      for pod in pods {
        var survey = Self.survey(pod, nodes, pods)
        let names = survey.victimNodes().names
        for other in pods where names.contains(PodView(other).nodeName) { survey.add(possibleVictim: other) }
        let whole = Explanation(
          anew: PodView(pod), nodes: nodes, pods: pods, namespaces: [], budgets: [], claims: [], volumes: [],
          classes: [])
        #expect(survey.explanation(budgets: []) == whole)
        if whole.preemption != nil { preemptions += 1 }
      }
    }
    #expect(preemptions > 10)
  }

  @Test func victimsAreBounded() {
    let pods = (0..<8).map { Self.pod("p\($0)", cpu: 2, priority: 0, node: "n\($0 / 2)") }
    let survey = Self.survey(Self.pod("urgent", cpu: 1, priority: 1, node: nil), (0..<4).map(Self.node), pods)
    #expect(survey.victimNodes(limit: 5) == (["n0", "n1"], false))
    #expect(survey.victimNodes(limit: 8).isWhole)
  }
}
