import KubeAPI
import KubeClient
import Testing

@testable import Scheduler

struct DeviceAnswersTests {
  private let names = ["a", "b", "c"]

  private func claim(_ name: String, count: Int) -> Value {
    let choices = [count + 1, count].map {
      ["name": Value("of-\($0)"), "deviceClassName": "gpu", "count": Value($0)] as Value
    }
    return [
      "metadata": ["name": Value(name), "uid": Value(name)],
      "spec": ["devices": ["requests": [["name": "gpu", "firstAvailable": .array(choices)]]]],
    ]
  }

  private func slice(_ name: String, on node: String, count: Int) -> Value {
    let devices = (0..<count).map { ["name": Value("d\($0)"), "attributes": ["size": ["int": Value($0)]]] as Value }
    let pool: Value = ["name": Value(name), "generation": 1, "resourceSliceCount": 1]
    return [
      "metadata": ["name": Value(name)],
      "spec": ["driver": "d", "nodeName": Value(node), "pool": pool, "devices": .array(devices)],
    ]
  }

  @Test(arguments: UInt64(1)...5)
  func `a shared answer equals a fresh search`(seed: UInt64) throws {
    var random = SplitMix(state: seed)
    func draw(_ count: Int) -> Int { Int.random(in: 0..<count, using: &random) }
    var (snapshot, inventory, hits) = (ClusterSnapshot(), DeviceInventory(), 0)
    for name in names { snapshot.set(node: NodeView(["metadata": ["name": Value(name)]])) }
    var history: [(type: ResourceType, object: Value, isDeleted: Bool)] = []
    func update(_ type: ResourceType, _ object: Value, isDeleted: Bool = false) {
      history.append((type, object, isDeleted))
      inventory.update(type, object, isDeleted: isDeleted)
    }
    for step in 0..<100 {
      if step % 20 == 0 {
        let selector: Value = ["cel": ["expression": Value("device.attributes['d'].size >= \(draw(3))")]]
        update(.deviceClasses, ["metadata": ["name": "gpu"], "spec": ["selectors": [selector]]])
      }
      if draw(4) == 0 {
        update(.resourceSlices, slice("s\(draw(4))", on: names[draw(3)], count: draw(6)), isDeleted: draw(5) == 0)
      }
      // A claim that is made again frees its devices.
      let name = "claim-\(draw(5))"
      let wanted = claim(name, count: 1 + draw(2))
      update(.resourceClaims, wanted)
      var fresh = DeviceInventory()
      for change in history { fresh.update(change.type, change.object, isDeleted: change.isDeleted) }
      let pod = PodView(["spec": ["resourceClaims": [["resourceClaimName": Value(name)]]]])
      let shared = try #require(DynamicResources(pod, inventory, version: .newest))
      let searched = try #require(DynamicResources(pod, fresh, version: .newest))
      for node in snapshot.nodes {
        if inventory.answers(for: node.name)?.answer(for: [wanted["spec"]]) != nil { hits += 1 }
        #expect(shared.rank(on: node) == searched.rank(on: node))
      }
      let node = try #require(snapshot.node(named: names[draw(3)]))
      let allocations = [shared, searched].map { try? $0.plan(on: node).get().toAllocate[0].object }
      #expect(allocations[0] == allocations[1])
      if let allocated = allocations[0] { update(.resourceClaims, allocated) }
    }
    #expect(hits > 100)
  }
}
