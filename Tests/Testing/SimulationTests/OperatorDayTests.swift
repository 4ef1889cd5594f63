import Simulator
import Testing

@Suite struct OperatorDayTests {
  @Test func aFewDaysTakeEveryAction() throws {
    let drawn = try (1...8).flatMap { try OperatorDay(seed: $0).run() }
    #expect(Set(drawn) == Set(OperatorDay.Action.allCases))
  }

  /// A forced member runs at the former address of a member that has moved.
  @Test func onlyListedAddressesAreEvidence() throws {
    #expect(try OperatorDay(seed: 8_755).run().contains(.readdress))
  }

  /// A test copy runs at the address of a member that only the salvaged log still lists.
  @Test func aSalvagedMemberGoesByItsSavedMemberList() throws {
    #expect(try OperatorDay(seed: 1_663).run().contains(.salvage))
  }
}
