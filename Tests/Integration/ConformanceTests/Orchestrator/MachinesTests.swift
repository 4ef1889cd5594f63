import TestKit
import Testing

/// The short forms of `Scripts/company-day`: clusters on machines that are made of namespaces.
@Suite(.serialized, .needs("machines"))
struct MachinesTests {
  @Test("three machines serve their customers through an update, an upgrade and a loss")
  func shortDay() throws { try run(["--short"]) }

  @Test("machines join, are refused, and are left without a trace")
  func quickCases() throws { try run(["--short", "--cases"]) }

  private func run(_ arguments: [String]) throws {
    let martlet = try #require(Peers.martlet)
    let script = Program(path: Peers.repository + "/Scripts/company-day")
    let outcome = try script.run(["--binary", martlet.path] + arguments, seconds: 900)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
