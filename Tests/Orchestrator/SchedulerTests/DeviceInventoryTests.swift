import KubeAPI
import KubeClient
import Testing

@testable import Scheduler

struct DeviceInventoryTests {
  private let device = DeviceID(driver: "d", pool: "p", device: "a")
  private let pod = PodView(["metadata": ["uid": "pod"], "spec": ["resourceClaims": [["resourceClaimName": "c"]]]])

  private func claim(at version: Int, with device: Value = .null) -> ResourceClaimView {
    var claim: Value = ["metadata": ["name": "c", "uid": "c", "resourceVersion": Value("\(version)")]]
    if !device.isNull {
      claim["status"]["allocation"]["devices"]["results"] = [["driver": "d", "pool": "p", "device": device]]
    }
    return ResourceClaimView(claim)
  }

  @Test(arguments: [true, false])
  func `a write without an answer holds its device until the claim has a later version`(isApplied: Bool) {
    var inventory = DeviceInventory()
    inventory.assume(DevicePlan(toAllocate: [claim(at: 4, with: "a")]), for: pod)
    let opened = ["a", "a", "b"].map { inventory.open(.init(claim: claim(at: 5, with: $0), isRelease: false)) }
    #expect(opened == [true, true, false])
    #expect(inventory.abandonedWrites.isEmpty)
    inventory.assume(nil, for: pod)
    inventory.update(.resourceClaims, claim(at: 5).object)
    #expect(inventory.isHeld(device))
    #expect(inventory.abandonedWrites.count == 1)
    inventory.update(.resourceClaims, claim(at: 6, with: isApplied ? "a" : .null).object)
    #expect(inventory.isHeld(device) == isApplied)
    #expect(inventory.abandonedWrites.isEmpty)
    inventory.update(.resourceClaims, claim(at: 7).object, isDeleted: true)
    #expect(!inventory.isHeld(device))
  }

  @Test func `no pod gets a claim whose release may still arrive`() {
    var inventory = DeviceInventory()
    inventory.update(.resourceClaims, claim(at: 5, with: "a").object)
    let opened = [4, 5].map { inventory.open(.init(claim: claim(at: $0), isRelease: true)) }
    #expect(opened == [false, true])
    #expect(inventory.isHeld(device))
    #expect(DynamicResources(pod, inventory, version: .oldest)?.obstacle == "resourceclaim \"c\" is being released")
    inventory.update(.resourceClaims, claim(at: 6).object)
    #expect(DynamicResources(pod, inventory, version: .oldest)?.obstacle == nil)
  }
}
