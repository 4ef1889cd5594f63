import KubeAPI
import KubeClient
import Testing

@testable import Controllers

@Suite struct DeviceClaimTests {
  private func claim(tolerations: Value = []) -> Value {
    var claim: Value = ["metadata": ["name": "gpu", "finalizers": [Value(ResourceClaimView.finalizer)]]]
    claim["status"]["allocation"]["devices"]["results"] = [
      ["driver": "d", "pool": "n", "device": "a", "tolerations": tolerations]
    ]
    return claim
  }

  @Test func `a generated name is valid, and differs between pods of one name`() {
    let (name, entry) = (String(repeating: "a.", count: 100) + "a", String(repeating: "b", count: 63))
    let names = ["1", "1", "2"].map { (uid: Value) in
      PodClaimController.claimName(entry, of: PodView(["metadata": ["name": Value(name), "uid": uid]]), collisions: 0)
    }
    #expect(names[0] == names[1] && names[0] != names[2])
    #expect(names[0].count <= 63 && !names[0].contains(".-"))
  }

  @Test func `a claim is deallocated with its last user, or by its deletion`() {
    func staysAllocated(_ claim: Value, keeping kept: [Value] = []) -> Bool {
      !ClaimReleaseController.deallocates(ResourceClaimView(claim), keeping: kept)
    }
    var (used, deleted) = (claim(), claim())
    used["status"]["reservedFor"] = [["uid": "1"], ["uid": "2"]]
    deleted["metadata"]["deletionTimestamp"] = Value(Timestamp.now)
    #expect(staysAllocated(claim()) && staysAllocated(used, keeping: [["uid": "2"]]))
    #expect(!staysAllocated(used) && !staysAllocated(deleted))
    used["metadata"]["finalizers"] = []
    #expect(staysAllocated(used))
  }

  @Test func `a claim for extended resources is left over once the pod is bound without it`() {
    var (extended, pod): (Value, Value) = (claim(), [:])
    extended["metadata"]["annotations"][ResourceClaimView.extendedResourceKey] = "true"
    #expect(ClaimReleaseController.mayUse(PodView(pod), ResourceClaimView(extended)))
    pod["spec"]["nodeName"] = "n"
    #expect(!ClaimReleaseController.mayUse(PodView(pod), ResourceClaimView(extended)))
    pod["status"]["extendedResourceClaimStatus"]["resourceClaimName"] = "gpu"
    #expect(ClaimReleaseController.mayUse(PodView(pod), ResourceClaimView(extended)))
  }

  @Test(arguments: ["own", "other"]) func `only the device's own node can taint it`(node: String) {
    var claim = claim()
    let field: Value = ["key": "metadata.name", "operator": "In", "values": ["own"]]
    claim["status"]["allocation"]["nodeSelector"] = ["nodeSelectorTerms": [["matchFields": [field]]]]
    var spec: Value = ["driver": "d", "pool": ["name": "n"], "nodeName": Value(node)]
    spec["devices"] = [["name": "a", "taints": [["key": "hot", "effect": "NoExecute"]]]]
    let left = DeviceTaintController.secondsLeft(
      ResourceClaimView(claim), slices: [ResourceSliceView(["spec": spec])], now: Timestamp(secondsSinceEpoch: 1))
    #expect(left == (node == "own" ? 0 : nil))
  }

  @Test func `a toleration counts from the taint's time, in the pool's newest generation`() throws {
    let added: Value = "2026-01-01T00:00:00Z"
    let now = try #require(added.timestamp).adding(.seconds(10))
    func left(_ tolerations: Value, effects: [Value] = ["NoExecute"]) -> Int64? {
      let slices = effects.enumerated().map { (generation: Int, effect: Value) in
        var spec: Value = ["driver": "d", "pool": ["name": "n", "generation": Value(generation)]]
        spec["devices"] = [["name": "a", "taints": [["key": "hot", "effect": effect, "timeAdded": added]]]]
        return ResourceSliceView(["spec": spec])
      }
      return DeviceTaintController.secondsLeft(
        ResourceClaimView(claim(tolerations: tolerations)), slices: slices, now: now)
    }
    let minute: Value = ["operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 60]
    #expect(left([["key": "cold", "operator": "Exists"]]) == 0)
    #expect(left([minute]) == 50)
    #expect(left([minute, ["operator": "Exists"]]) == nil)
    #expect(left([], effects: ["NoExecute", "NoSchedule"]) == nil)
  }
}
