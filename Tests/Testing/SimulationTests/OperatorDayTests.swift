import Simulator
import Testing

@Suite struct OperatorDayTests {
  @Test func aFewDaysTakeEveryAction() throws {
    let drawn = try (1...8).flatMap { try OperatorDay(seed: $0).run() }
    #expect(Set(drawn) == Set(OperatorDay.Action.allCases))
  }

  /// A test copy runs at the address of a member that only the salvaged log still lists.
  @Test func aSalvagedMemberGoesByItsSavedMemberList() throws {
    #expect(try OperatorDay(seed: 1_663).run().contains(.salvage))
  }
}
