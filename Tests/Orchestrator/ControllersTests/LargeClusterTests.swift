import HostEnvironment
import KubeAPI
import KubeClient
import Testing

@testable import Controllers

@Suite("Controllers in a large cluster")
struct LargeClusterTests {
  @Test("look at many large ReplicaSets no more often together than at one")
  func pace() {
    let pace = Pace()
    let keys = (0..<100).map { ObjectKey(namespace: "ns", name: "set-\($0)") }
    // Ahead of the clock, so that no pause has begun to pass.
    let now = MonotonicTime.now + .seconds(3_600)
    for key in keys { pace.note(key, cost: .milliseconds(3), at: now) }
    // The last key pauses for 4 x 300 ms, and the first for 4 x 3 ms.
    let difference = pace.pause(of: keys[99]) - pace.pause(of: keys[0])
    #expect(difference > .milliseconds(1_100))
    pace.note(keys[99], cost: .microseconds(10), at: now)
    #expect(pace.pause(of: keys[99]) == .zero)
  }

  @Test("cache pods without their mounts, and with their claims")
  func trimming() {
    let pod: Value = [
      "metadata": ["name": "web"],
      "spec": [
        "containers": [["name": "web", "volumeMounts": [["name": "token"]], "ports": [["containerPort": 80]]]],
        "volumes": [
          ["name": "token", "projected": [:]], ["name": "data", "persistentVolumeClaim": ["claimName": "c"]],
        ],
      ],
      "status": ["containerStatuses": [["name": "web", "containerID": "1", "restartCount": 2]]],
    ]
    let trimmed = PodTrimmer().trim(pod)
    #expect(trimmed["spec"]["containers"] == [["name": "web", "ports": [["containerPort": 80]]]])
    #expect(trimmed["spec"]["volumes"] == [pod["spec"]["volumes"][1]])
    #expect(trimmed["status"]["containerStatuses"] == [["name": "web", "restartCount": 2]])
  }

  @Test("cache all conditions only of pods that are a Job's, or may become so", arguments: ["ReplicaSet", "Job", nil])
  func conditions(owner: String?) {
    let types = ["Initialized", "Ready", "ContainersReady", "PodScheduled", "example.com/gate"]
    var pod: Value = ["status": ["conditions": .array(types.map { ["type": Value($0), "status": "True"] })]]
    if let owner { pod["metadata"]["ownerReferences"] = [["kind": Value(owner)]] }
    let kept = PodView(PodTrimmer().trim(pod)).conditions.compactMap { $0["type"].string }
    #expect(kept == (owner == "ReplicaSet" ? ["Ready", "PodScheduled", "example.com/gate"] : types))
  }
}
