import ClusterPlan
import Testing

@Suite struct StoreMajorityTests {
  @Test(arguments: [
    (3, 0, 1, true), (3, 0, 2, false), (1, 0, 1, false), (1, 1, 1, false), (1, 2, 1, true), (3, 1, 2, false),
  ])
  func aStartGoesOnWithAMajority(own: Int, others: Int, failed: Int, goesOn: Bool) {
    let names: [String] = (1...own).map { "m\($0)" }
    var state: MachineState = MachineState()
    if others > 0 { state.store = MachineState.Store(members: names, peers: (1...others).map { "peer\($0)" }) }
    #expect(StorePlan(state, founders: names).hasMajority(without: Set(names.prefix(failed))) == goesOn)
  }
}
