import KubeAPI
import Testing

@testable import Controllers

@Suite struct ClaimUsageTests {
  private let claim: Value = ["metadata": ["name": "p-v"], "status": ["phase": "Bound"]]

  @Test(arguments: [
    ("Pending", false, "waiting", true), ("Running", true, "running", true), ("Running", false, "terminated", true),
    ("Running", true, "terminated", false), ("Pending", true, "waiting", false),
    ("Succeeded", false, "terminated", false),
  ])
  func `a pod counts until it has ended`(phase: String, isDeleted: Bool, state: String, counts: Bool) {
    var pod: Value = ["spec": ["volumes": [["persistentVolumeClaim": ["claimName": "p-v"]]]]]
    pod["status"] = ["phase": Value(phase), "containerStatuses": [["state": [state: [:]]]]]
    if isDeleted { pod["metadata"]["deletionTimestamp"] = Value(SetCase.now) }
    #expect(ClaimUsage.isUsed(VolumeClaimView(claim), by: [PodView(pod)]) == counts)
  }

  @Test func `an ephemeral volume uses only its pod's own claim`() {
    let pod: Value = ["metadata": ["name": "p", "uid": "1"], "spec": ["volumes": [["name": "v", "ephemeral": [:]]]]]
    var owned: Value = claim
    owned["metadata"]["ownerReferences"] = [["uid": "1", "controller": true]]
    #expect([claim, owned].map { ClaimUsage.isUsed(VolumeClaimView($0), by: [PodView(pod)]) } == [false, true])
  }

  @Test func `only a change of a bound claim is written`() throws {
    func update(_ claim: Value, isUsed: Bool) -> Value? {
      ClaimUsage.update(VolumeClaimView(claim), isUsed: isUsed, now: SetCase.now)
    }
    let unused: Value = try #require(update(claim, isUsed: false))
    #expect(unused["status"]["conditions"][0]["reason"] == "NoPodsUsingPVC")
    #expect(update(unused, isUsed: true)?["status"]["conditions"].elements.map { $0["reason"] } == ["PodUsingPVC"])
    var deleted: Value = claim
    deleted["metadata"]["deletionTimestamp"] = Value(SetCase.now)
    #expect([unused, deleted, ["status": ["phase": "Pending"]]].compactMap { update($0, isUsed: false) }.isEmpty)
  }
}
