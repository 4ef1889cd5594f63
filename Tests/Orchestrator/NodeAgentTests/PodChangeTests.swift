import KubeAPI
import KubeClient
import Testing

@testable import NodeAgent

@Suite("The workers of pods that change")
struct PodChangeTests {
  @Test func `a pod that becomes a mirror, or is replaced by one, loses its containers`() {
    let pod: Value = ["metadata": ["uid": "a"]]
    func mirror(_ uid: Value) -> Value {
      ["metadata": ["uid": uid, "annotations": [StaticManifest.mirrorAnnotation: "static"]]]
    }
    #expect(Agent.workerUIDs(after: .updated(old: pod, new: pod)) == (nil, "a"))
    #expect(Agent.workerUIDs(after: .updated(old: pod, new: mirror("a"))) == ("a", nil))
    #expect(Agent.workerUIDs(after: .updated(old: pod, new: mirror("b"))) == ("a", nil))
    #expect(Agent.workerUIDs(after: .deleted(mirror("a"))) == ("a", nil))
    #expect(Agent.workerUIDs(after: .added(mirror("a"))) == (nil, nil))
  }
}
