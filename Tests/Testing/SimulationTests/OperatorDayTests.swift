import Simulator
import Testing

@Suite struct OperatorDayTests {
  @Test func aFewDaysTakeEveryAction() throws {
    let drawn = try (1...8).flatMap { try OperatorDay(seed: $0).run() }
    #expect(Set(drawn) == Set(OperatorDay.Action.allCases))
  }
}
