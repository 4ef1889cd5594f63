import Testing

@testable import CEL

@Suite("Expressions") struct ExpressionTests {
  @Test("give what the tables say", arguments: ["language", "functions", "errors"])
  func tables(name: String) throws {
    let rows = try ExpressionTable(name).rows
    #expect(!rows.isEmpty)
    for row in rows {
      let result = ExpressionTable.result(of: row.expression)
      #expect(result == row.expected, "\(name).txt, line \(row.line): \(row.expression)")
    }
  }

  /// Numbers that rules are written against: Kubernetes' own.
  @Test("cost what they cost in Kubernetes") func costs() throws {
    for row in try ExpressionTable("costs").rows {
      var meter = Meter()
      _ = try ExpressionTable.environment.compile(row.expression).evaluate(
        ExpressionTable.variables, &meter)
      #expect(String(meter.spent) == row.expected, "costs.txt, line \(row.line): \(row.expression)")
    }
  }

  @Test("show where they are wrong") func places() {
    let error = #expect(throws: CompilationError.self) {
      try ExpressionTable.environment.compile("self.name == 'a'\n  && self.nam == 'b'")
    }
    #expect(
      error?.description == """
        ERROR: <input>:2:10: undefined field 'nam'
         |   && self.nam == 'b'
         | .........^
        """)
  }

  @Test("know which variables they use") func uses() throws {
    let program = try ExpressionTable.environment.compile("self.tags.all(any, any != labels.app)")
    #expect(program.uses == ["self", "labels"])
    #expect(program.type == .bool)
  }
}

/// Whatever somebody writes ends, and soon.
@Suite("Hostile expressions") struct LimitTests {
  @Test(
    "may not be nested deeply",
    arguments: [
      String(repeating: "(", count: 1_000), String(repeating: "[", count: 50_000),
      String(repeating: "!(", count: 10_000), "1" + String(repeating: "+1", count: 1_000),
      "a" + String(repeating: ".a", count: 40_000), String(repeating: "{1:", count: 30_000),
    ])
  func depth(source: String) {
    let error = #expect(throws: CompilationError.self) { try Environment().compile(source) }
    #expect(error?.issues.last?.message == "expression recursion limit exceeded: 250")
  }

  @Test("may be long, but not too long") func length() throws {
    var meter = Meter()
    let chain = "false" + String(repeating: "||false", count: 10_000)
    #expect(try Environment().compile(chain).evaluate([:], &meter).bool == false)
    #expect(throws: CompilationError.self) {
      try Environment().compile("1" + String(repeating: " ", count: 100_000))
    }
  }

  @Test("end with an answer or an error where numbers are as large as they can be", .timeLimit(.minutes(60)))
  func extremes() throws {
    var meter = Meter()
    let replaced = try Environment().compile("'aba'.replace('a', 'b', 9223372036854775807)")
    #expect(try replaced.evaluate([:], &meter).string == "bbb")
    let hours = try Environment().compile("timestamp('2026-01-01T00:00:00Z').getHours('-9223372036854775808:00')")
    #expect(throws: EvaluationError.self) { try hours.evaluate([:], &meter) }
    // A type that would contain itself, and one that doubles with each step.
    _ = try? Environment().compile("[].all(x, x == [dyn(1)] && x == [x] && x == x)")
    let maps = "[1]" + String(repeating: ".map(a, {a: a})", count: 40)
    #expect(throws: CompilationError.self) { try Environment().compile(maps) }
    let lists = "[[1]" + String(repeating: ".map(a, [a, a])", count: 40) + "].all(e, e == e)"
    #expect(throws: (any Error).self) { try Environment().compile(lists).evaluate([:], &meter) }
  }

  @Test(
    "are stopped when they have cost enough",
    arguments: [
      "lists.range(1000).all(a, lists.range(1000).all(b, lists.range(1000).all(c, true)))",
      "lists.range(9223372036854775807).size() > 0 || true",
      "lists.range(60).map(i, 'aaaaaaaaaa').join('bbbbbbbbbb').replace('', 'cccccccccccccccccccc')"
        + String(repeating: ".replace('c', 'cccccccccccccccccccc')", count: 10),
    ])
  func budget(source: String) throws {
    let program = try Environment().compile(source)
    var meter = Meter()
    let error = #expect(throws: EvaluationError.self) { try program.evaluate([:], &meter) }
    #expect(error?.isOverBudget == true)
    #expect(error?.message == "operation cancelled: actual cost limit exceeded")
  }
}
