import Raft
import TestKit
import Testing

/// Followers give up on a silent leader in the order of their ids.
@Suite struct SuccessionTests {
  /// The next leader and the ticks until its election, after member 1 has led and the members in `down` have crashed.
  private func successor(down: String) throws -> String? {
    let world = TranscriptWorld()
    func run(_ lines: String...) throws -> [String] { try lines.map { try world.perform(GoldenCommand(text: $0)) } }
    _ = try run("cluster 1 2 3 4 5", "campaign 1", "stabilize", "crash \(down)")
    for tick in 1...40 {
      let status = try run("tick", "stabilize", "status")[2].split(separator: "\n")
      if let line = status.first(where: { $0.contains(" leader term 2") }) { return "\(line.prefix(1)) after \(tick)" }
    }
    return nil
  }

  @Test func oneMissingSuccessorCostsNoTime() throws {
    #expect(try successor(down: "1") == "5 after 11")
    #expect(try successor(down: "1 5") == "4 after 11")
  }
}
