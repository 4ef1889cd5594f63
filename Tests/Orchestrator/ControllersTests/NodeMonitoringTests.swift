import KubeAPI
import KubeClient
import Testing

@testable import Controllers

/// How fast lost nodes are given up.
@Suite("Node monitoring")
struct NodeMonitoringTests {
  @Test(
    "evictions slow down or stop while most of a zone is lost",
    arguments: [
      // ready, not ready, rate
      (3, 0, 0.1), (2, 1, 0.1), (1, 2, 0.1), (0, 3, 0.1), (2, 3, 0), (3, 3, 0.1), (20, 30, 0),
      (30, 40, 0.01), (60, 10, 0.1), (0, 60, 0.1),
    ] as [(Int, Int, Double?)])
  func rate(ready: Int, notReady: Int, expected: Double?) {
    #expect(NodeMonitoring().evictionRate(ready: ready, notReady: notReady) == expected)
  }

  @Test(arguments: ["renewTime", "holderIdentity"])
  func `only a renewal of a Lease is a heartbeat`(field: String) {
    let change: Informer.Change = .updated(old: [:], new: ["spec": [field: "x"]])
    #expect(NodeLifecycleController.isRenewal(change) == (field == "renewTime"))
  }

  @Test("who waits for a turn gets no NoExecute taint yet, and who has one keeps it")
  func later() {
    let silent = NodeView(["metadata": ["name": "n"], "status": [
      "conditions": [["type": "Ready", "status": "True"]]
    ]])
    let now = Timestamp(secondsSinceEpoch: 1_000_000)
    func effects(_ plan: NodeHealthPlan) -> [String] {
      plan.taints?.elements.compactMap { $0["effect"].string } ?? []
    }
    let waiting = NodeHealthPlan.decide(silent, isSilent: true, eviction: .later, now: now)
    #expect(effects(waiting) == ["NoSchedule"])
    let first = NodeHealthPlan.decide(silent, isSilent: true, eviction: .now, now: now)
    #expect(first.startsEviction && effects(first) == ["NoSchedule", "NoExecute"])
    var object = silent.object
    object["spec"]["taints"] = first.taints ?? nil
    object["status"] = first.status ?? nil
    let leaving = NodeHealthPlan.decide(NodeView(object), isSilent: true, eviction: .later, now: now)
    #expect(!leaving.startsEviction && leaving.taints == nil)
    let stopped = NodeHealthPlan.decide(NodeView(object), isSilent: true, eviction: .never, now: now)
    #expect(effects(stopped) == ["NoSchedule"])
  }

  @Test("a status that a node has written anew is a sign of life, and the controller's own isn't")
  func heartbeats() throws {
    func node(_ status: String, heard: Int64) -> Value {
      ["metadata": ["name": "n"], "status": [
        "conditions": [
          [
            "type": "Ready", "status": Value(status),
            "lastHeartbeatTime": Value(Timestamp(secondsSinceEpoch: heard)),
          ]
        ]
      ]]
    }
    let known = node("True", heard: 1_000)
    #expect(NodeLifecycleController.isHeartbeat(from: known, to: node("True", heard: 1_010)))
    #expect(NodeLifecycleController.isHeartbeat(from: known, to: node("True", heard: 900)))
    let lost = NodeHealthPlan.decide(
      NodeView(known), isSilent: true, now: Timestamp(secondsSinceEpoch: 1_060))
    var object = known
    object["status"] = try #require(lost.status)
    #expect(!NodeLifecycleController.isHeartbeat(from: known, to: object))
    #expect(NodeLifecycleController.isHeartbeat(from: object, to: node("True", heard: 1_100)))
  }

  @Test("what nodes read may be the older the more there are, and one node more or less doesn't change it back")
  func timeToLive() {
    let size = ClusterSize()
    func after(_ difference: Int) -> Int {
      size.change(by: difference)
      return size.timeToLive
    }
    #expect(after(100) == 0)
    #expect(after(1) == 15)
    #expect(after(-1) == 15)
    #expect(after(-11) == 0)
    #expect(after(20_000) == 300)
  }
}
