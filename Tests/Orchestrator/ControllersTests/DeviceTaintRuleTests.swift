import KubeAPI
import Testing

@testable import Controllers

@Suite struct DeviceTaintRuleTests {
  private let added: Timestamp = Timestamp(secondsSinceEpoch: 1_000)

  private func rule(_ effect: Value, selector: Value = [:]) -> DeviceTaintRuleView {
    var rule: Value = ["metadata": ["name": "r", "generation": 2]]
    rule["spec"] = ["taint": ["key": "hot", "effect": effect, "timeAdded": Value(added)]]
    rule["spec"]["deviceSelector"] = selector
    return DeviceTaintRuleView(rule)
  }

  private func claim(_ device: Value, in namespace: Value = "a", tolerations: Value = []) -> ResourceClaimView {
    var claim: Value = ["metadata": ["name": device, "namespace": namespace]]
    claim["status"]["allocation"]["devices"]["results"] = [
      ["driver": "d", "pool": "p", "device": device, "tolerations": tolerations]
    ]
    return ResourceClaimView(claim)
  }

  /// Each claim has one pod, which is named after the claim's namespace.
  private func progress(_ rule: DeviceTaintRuleView, _ claims: [ResourceClaimView]) -> DeviceTaintRuleProgress {
    let slices: [ResourceSliceView] = [1, 2].map { (generation: Value) in
      let pool: Value = ["name": "p", "generation": generation]
      return ResourceSliceView(["spec": ["driver": "d", "pool": pool, "devices": [["name": "x"], ["name": "y"]]]])
    }
    return DeviceTaintRuleProgress(rule, claims: claims, slices: slices, now: added) {
      [PodView(["metadata": ["uid": Value($0.namespace), "namespace": Value($0.namespace)]])]
    }
  }

  @Test func `a rule evicts the pods of the devices that it selects, when their toleration ends`() {
    func left(_ selector: Value = [:], tolerating seconds: Value? = .none, after age: Int = 10) -> Int64? {
      var tolerations: Value = []
      if let seconds { tolerations = [["key": "hot", "operator": "Exists", "tolerationSeconds": seconds]] }
      return DeviceTaintController.secondsLeft(
        claim("x", tolerations: tolerations), rule: rule("NoExecute", selector: selector),
        now: added.adding(.seconds(age)))
    }
    #expect(left() == 0 && left(["driver": "d", "pool": "p", "device": "x"]) == 0)
    let others: [Value] = [.null, ["driver": "e"], ["pool": "q"], ["device": "y"]]
    for selector in others { #expect(left(selector) == nil) }
    #expect(left(tolerating: .some(60)) == 50)
    #expect(left(tolerating: .some(-5)) == 0)
    #expect(left(tolerating: .some(.null)) == nil)
    #expect(left(after: -30) == 30)
    #expect(left(tolerating: .some(.integer(.max)), after: -30) ?? 0 > 1 << 60)
  }

  @Test func `the condition counts each pod once, and then the evictions`() {
    var running: DeviceTaintRuleProgress = progress(rule("NoExecute"), [claim("x"), claim("y"), claim("z", in: "b")])
    running.evictedPods = 1
    #expect(
      running.condition == [
        "type": "EvictionInProgress", "status": "True", "observedGeneration": 2, "reason": "PodsPendingEviction",
        "message": "2 pods need to be evicted in 2 different namespaces. 1 pod evicted since starting the controller.",
      ])
    var idle: DeviceTaintRuleProgress = progress(rule("NoExecute"), [claim("x", tolerations: [["operator": "Exists"]])])
    #expect(idle.condition["reason"] == "NotStarted" && idle.condition["status"] == "False")
    idle.evictedPods = 2
    #expect(idle.condition["reason"] == "Completed")
    #expect(progress(rule("NoSchedule"), [claim("x")]).condition["reason"] == "OtherEffect")
  }

  @Test func `the effect None previews an eviction`() {
    let claims: [ResourceClaimView] = [claim("x"), claim("y", in: "b", tolerations: [["operator": "Exists"]])]
    let condition: Value = progress(rule("None"), claims).condition
    #expect(condition["status"] == "False" && condition["reason"] == "NoEffect")
    let counts: String =
      "2 published devices selected. 2 allocated devices selected. 1 pod would be evicted in 1 namespace"
    #expect(condition["message"].string?.hasPrefix(counts) == true)
  }
}
