import CommonKinds
import KubeAPI
import Testing

/// What the limit ranges of a namespace make of pods and claims.
@Suite("Limit ranges")
struct LimitRangeTests {
  private func ranges(_ items: Value...) -> LimitRanges {
    LimitRanges(items.map { ["spec": ["limits": [$0]]] })
  }

  private func pod(_ resources: Value..., initial: [Value] = []) -> Value {
    func containers(_ all: [Value], _ names: String) -> Value {
      .array(zip(names, all).map { ["name": Value(String($0)), "resources": $1] })
    }
    return [
      "metadata": ["name": "p"],
      "spec": ["containers": containers(resources, "abc"), "initContainers": containers(initial, "xyz")],
    ]
  }

  @Test("give containers what they don't name, and tell of it")
  func defaults() {
    let ranges = ranges(
      ["type": "Container", "default": ["cpu": "500m"], "defaultRequest": ["memory": "1Gi", "cpu": "100m"]],
      ["type": "Container", "default": ["cpu": "2", "memory": "2Gi"]], ["type": "Pod", "max": ["cpu": "4"]])
    var pod = pod([:], ["requests": ["cpu": "1m", "memory": "1Mi"]], initial: [["limits": ["cpu": "1", "memory": "1"]]])
    ranges.complete(&pod)
    let spec = pod["spec"]
    #expect(
      spec["containers"][0]["resources"] == [
        "requests": ["memory": "1Gi", "cpu": "100m"], "limits": ["cpu": "500m", "memory": "2Gi"],
      ])
    #expect(
      spec["containers"][1]["resources"] == [
        "requests": ["cpu": "1m", "memory": "1Mi"], "limits": ["cpu": "500m", "memory": "2Gi"],
      ])
    #expect(
      pod["metadata"]["annotations"]["kubernetes.io/limit-ranger"].string
        == "LimitRanger plugin set: cpu, memory request for container a; cpu, memory limit for container a; "
        + "cpu, memory limit for container b; cpu, memory request for init container x")
    let completed = pod
    ranges.complete(&pod)
    #expect(pod == completed)
  }

  @Test(
    "refuse containers beyond their bounds",
    arguments: [
      (["min": ["cpu": "100m"]], [:], "minimum cpu usage per Container is 100m.  No request is specified"),
      (
        ["min": ["cpu": "100m"]], ["requests": ["cpu": "50m"]],
        "minimum cpu usage per Container is 100m, but request is 50m"
      ),
      (["min": ["cpu": "100m"]], ["requests": ["cpu": "0.1"]], nil),
      (
        ["max": ["cpu": "800m"]], ["requests": ["cpu": "1"]],
        "maximum cpu usage per Container is 800m.  No limit is specified"
      ),
      (["max": ["cpu": "800m"]], ["limits": ["cpu": "1"]], "maximum cpu usage per Container is 800m, but limit is 1"),
      (
        ["maxLimitRequestRatio": ["cpu": "2"]], ["requests": ["cpu": "250m"], "limits": ["cpu": "1"]],
        "cpu max limit to request ratio per Container is 2, but provided ratio is 4.000000"
      ),
      (["maxLimitRequestRatio": ["cpu": "2"]], ["requests": ["cpu": "500m"], "limits": ["cpu": "1"]], nil),
      (
        ["maxLimitRequestRatio": ["cpu": "2"]], ["limits": ["cpu": "1"]],
        "cpu max limit to request ratio per Container is 2, but no request is specified or request is 0"
      ),
      (
        ["maxLimitRequestRatio": ["cpu": "2"]], ["requests": ["cpu": "1"]],
        "cpu max limit to request ratio per Container is 2, but no limit is specified or limit is 0"
      ),
      (
        ["min": ["memory": "1Mi"], "max": ["memory": "1Gi"]], ["limits": ["memory": "2Gi"]],
        "[minimum memory usage per Container is 1Mi.  No request is specified, "
          + "maximum memory usage per Container is 1Gi, but limit is 2Gi]"
      ),
    ] as [(Value, Value, String?)])
  func containers(_ bounds: Value, _ resources: Value, _ refusal: String?) {
    var item = bounds
    item["type"] = "Container"
    #expect(ranges(item).refusal(of: PodView(pod(resources))) == refusal)
    // The same of an init container, and told once for both.
    #expect(ranges(item).refusal(of: PodView(pod(resources, initial: [resources]))) == refusal)
  }

  @Test("refuse pods by the sum of their containers, or the largest init container")
  func pods() {
    let ranges = ranges(["type": "Pod", "max": ["cpu": "1"]])
    let half: Value = ["limits": ["cpu": "500m"]]
    #expect(ranges.refusal(of: PodView(pod(half, half, initial: [half, half]))) == nil)
    #expect(
      ranges.refusal(of: PodView(pod(half, half, half))) == "maximum cpu usage per Pod is 1, but limit is 1500m")
    #expect(
      ranges.refusal(of: PodView(pod(half, initial: [["limits": ["cpu": "2"]]])))
        == "maximum cpu usage per Pod is 1, but limit is 2")
  }

  @Test(
    "refuse claims by their requests",
    arguments: [
      ("1Gi", nil), ("500Mi", "minimum storage usage per PersistentVolumeClaim is 1Gi, but request is 500Mi"),
      ("3Gi", "maximum storage usage per PersistentVolumeClaim is 2Gi, but request is 3Gi"),
    ] as [(Value, String?)])
  func claims(_ size: Value, _ refusal: String?) {
    let ranges = ranges(["type": "PersistentVolumeClaim", "min": ["storage": "1Gi"], "max": ["storage": "2Gi"]])
    let claim: Value = ["spec": ["resources": ["requests": ["storage": size]]]]
    #expect(ranges.refusal(of: VolumeClaimView(claim)) == refusal)
  }
}
