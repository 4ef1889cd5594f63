import KubeAPI
import Testing

@testable import Devices

/// The rules of DRA that the node cases don't reach.
@Suite struct ClaimLedgerTests {
  private func claim(_ uid: String, name: String = "gpu", device: Value = "a", admin: Bool = false) -> ClaimLedger.Claim
  {
    let result: Value = ["driver": "d", "pool": "n", "device": device, "adminAccess": Value(admin)]
    return ClaimLedger.Claim(uid: uid, namespace: "default", name: name, results: [result])
  }

  private func pod(_ source: String) -> PodView {
    var object: Value = ["metadata": ["name": "p", "uid": "p"]]
    object["spec"]["resourceClaims"] = [["name": "own", source: "gpu"]]
    object["status"]["resourceClaimStatuses"] = [["name": "own", "resourceClaimName": "gpu"]]
    return PodView(object)
  }

  @Test func `what a force-deleted pod still holds is not prepared for another`() throws {
    var ledger = ClaimLedger()
    try ledger.add(pod: "old", to: [claim("1")])
    let before = ledger
    for next in [claim("2", device: "b"), claim("1", device: "b"), claim("2", name: "other")] {
      #expect(throws: DeviceError.self) {
        try ledger.add(pod: "new", to: [claim("3", name: "free", device: "c"), next])
      }
      #expect(ledger == before)
    }
    try ledger.add(pod: "new", to: [claim("1"), claim("2", name: "monitor", admin: true)])
    #expect(ledger.claims.mapValues(\.pods) == ["1": ["old", "new"], "2": ["new"]])
  }

  @Test func `a pod needs a reservation, and must own a generated claim`() throws {
    var object: Value = ["metadata": ["name": "gpu"], "status": ["reservedFor": [["uid": "p"]]]]
    #expect(try ClaimLedger.Claim(ResourceClaimView(object), for: pod("resourceClaimName")).name == "gpu")
    #expect(throws: DeviceError.self) {
      try ClaimLedger.Claim(ResourceClaimView(object), for: pod("resourceClaimTemplateName"))
    }
    object["status"]["reservedFor"] = [["name": "p", "uid": "earlier"]]
    #expect(throws: DeviceError.self) {
      try ClaimLedger.Claim(ResourceClaimView(object), for: pod("resourceClaimName"))
    }
  }

  @Test func `a checkpoint keeps the devices of each request`() throws {
    var ledger = ClaimLedger()
    try ledger.add(pod: "p", to: [claim("1")])
    #expect(try !ClaimLedger(checkpoint: ledger.checkpoint).isPrepared(pod("resourceClaimName")))
    let requests: [(String, [String])] = [("a", ["big"]), ("b", ["big/fallback"]), ("c", ["bigger"]), ("d", [])]
    ledger.claims["1"]?.devices["d"] = requests.map {
      ClaimLedger.Device(id: DeviceID(driver: "d", pool: "n", device: $0), requests: $1, cdiDevices: [$0])
    }
    let restored = try ClaimLedger(checkpoint: Value(json: ledger.checkpoint.json))
    #expect(restored == ledger && restored.isPrepared(pod("resourceClaimName")))
    let container: Value = ["resources": ["claims": [["name": "own", "request": "big"]]]]
    let use = try #require(restored.uses(of: container, in: pod("resourceClaimName")).first)
    #expect(use.name == "claim:own/big")
    #expect(use.devices.flatMap(\.cdiDevices) == ["a", "b", "d"])
    #expect(throws: DeviceError.self) { try ClaimLedger(checkpoint: ["version": 2]) }
  }

  @Test func `no report makes a pod's status invalid`() {
    let health = DeviceHealth(isHealthy: false, message: String(repeating: "ä", count: 600))
    #expect(health.message == String(repeating: "ä", count: 510) + "...")
    let status = DeviceHealth.status([("gpu", "a", health), ("gpu", "a", health), ("gpu", "b", health)])
    #expect(status.map { $0["resources"].elements.count } == [2])
  }
}
