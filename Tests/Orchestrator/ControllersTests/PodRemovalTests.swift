import KubeAPI
import Testing

@testable import Controllers

@Suite struct PodRemovalTests {
  private let pod = PodView([
    "spec": [
      "tolerations": [["key": "brief", "tolerationSeconds": 60], ["operator": "Exists", "tolerationSeconds": 300]]
    ]
  ])

  @Test func `a toleration runs on when a node alternates between not ready and unreachable`() {
    var node: Value = [:]
    var starts: [String: Duration] = [:]
    for (second, status) in [(0, "False"), (200, "Unknown"), (300, "False")] as [(Int64, Value)] {
      let now = Timestamp(secondsSinceEpoch: second)
      node["status"]["conditions"] = [["type": "Ready", "status": status]]
      node["spec"]["taints"] = NodeHealthPlan.decide(NodeView(node), isSilent: false, now: now).taints ?? .null
      let verdict = TaintEvictionController.verdict(
        pod, on: NodeView(node), starts: &starts, observed: .seconds(second), now: now)
      #expect(verdict == .leaves(inSeconds: 300 - second))
    }
  }

  @Test func `a second taint is tolerated for its whole time`() {
    var node: Value = [:]
    var starts: [String: Duration] = [:]
    for (second, key, left) in [(0, "long", 300), (100, "brief", 60)] as [(Int64, Value, Int64)] {
      node["spec"]["taints"].append(["key": key, "effect": "NoExecute"])
      let verdict = TaintEvictionController.verdict(
        pod, on: NodeView(node), starts: &starts, observed: .seconds(second), now: Timestamp(secondsSinceEpoch: second))
      #expect(verdict == .leaves(inSeconds: left))
    }
  }

  @Test(arguments: [(2, "Evicted"), (1, "Evicted A"), (0, "")])
  func `evicted pods are collected first`(limit: Int, expected: String) {
    let pods = (["A", "B", "Evicted"] as [Value]).map {
      PodView(["metadata": ["name": $0], "status": ["phase": "Failed", "reason": $0]])
    }
    #expect(
      PodGarbageController.garbage(pods, lostNodes: [], keeping: limit).map(\.name).joined(separator: " ") == expected)
  }
}
