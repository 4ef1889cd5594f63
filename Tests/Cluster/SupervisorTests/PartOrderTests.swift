import Testing

@testable import Supervisor

@Suite struct PartOrderTests {
  struct RecordedPart: Part {
    let name: String
    let record: (String) throws -> Void

    var checks: [MachineCheck] { [] }

    func start() throws { try record("start \(name)") }
    func waitUntilReady() throws { try record("ready \(name)") }
    func stop() { try? record("stop \(name)") }
  }

  @Test(arguments: [
    ("nothing", "start a, ready a, start b, ready b, run, stop b, stop a"),
    ("run", "start a, ready a, start b, ready b, run, stop b, stop a"),
    ("start b", "start a, ready a, start b, stop b, stop a"),
    ("ready a", "start a, ready a, stop a"),
  ])
  func whatWasStartedStopsInReverse(failing: String, expected: String) async {
    var calls: [String] = []
    func record(_ call: String) throws {
      calls.append(call)
      if call == failing { throw CancellationError() }
    }
    let parts: [any Part] = ["a", "b"].map { RecordedPart(name: $0, record: record) }
    let result: Void? = try? await parts.running { try record("run") }
    #expect(calls.joined(separator: ", ") == expected)
    #expect((result != nil) == (failing == "nothing"))
  }
}
