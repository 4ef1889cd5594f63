import Testing

@testable import CEL
@testable import Patterns

/// Short expressions whose values or work would grow quadratically or faster.
@Suite(.timeLimit(.minutes(60))) struct GrowthTests {
  @Test(
    "A list that holds another one twice, forty levels deep, is over budget when it is walked",
    arguments: [("['']", "LIST.flatten(40)"), ("[strings.quote('%.1000f'.format([1.0]))]", "'%s'.format([LIST])")])
  func doubledLists(leaf: String, use: String) throws {
    let list = leaf + String(repeating: ".map(a, [a, a])", count: 40)
    let program = try Environment().compile(use.replacing("LIST", with: list))
    var meter = Meter()
    #expect(throws: EvaluationError.overBudget) { try program.evaluate([:], &meter) }
  }

  @Test("The first and the last element are found without reading the others") func ends() throws {
    struct EndlessList: DatumList {
      let count: Int = .max
      func element(at index: Int) -> Datum { .int(Int64(index)) }
    }
    let environment = Environment(variables: [("all", .list(.int))])
    let program = try environment.compile("all.last().value() - all.first().value()")
    var meter = Meter()
    #expect(try program.evaluate(["all": .list(EndlessList())], &meter).int == .max - 1)
  }

  @Test("A type that doesn't fit leaves no trace") func mismatch() {
    var types = TypeMatcher()
    let (old, new) = (types.makeParameter(), types.makeParameter())
    let outcomes = [types.accept(.int, as: old), types.accept([.dynamic, .bool, .int], as: [old, new, .string])]
    #expect(outcomes == [true, false])
    #expect(types.resolved(.map(old, new)) == .map(.int, new))
  }

  @Test("Repeated empty groups count towards a pattern's size") func emptyGroups() {
    #expect(throws: PatternError("expression too large", "")) {
      try Pattern("(?:\(String(repeating: "()", count: 2_000))){1000}")
    }
  }
}
