import Foundation
import Mutation
import Testing

/// Each of the orchestrator's targets on its seeds, on a fixed sequence of mutations, and on what a fuzzer once found.
@Suite struct ReplayTests {
  @Test("The decoder accepts every seed", arguments: FuzzTarget.allCases)
  func seeds(target: FuzzTarget) {
    for (number, seed) in target.seeds.enumerated() { #expect(target.run(seed), "seed \(number)") }
  }

  /// Both outcomes must occur: a target whose inputs are all refused would check no property.
  @Test("The properties hold for mutated seeds", arguments: FuzzTarget.allCases)
  func mutations(target: FuzzTarget) {
    var mutator = Mutator(seeds: target.seeds, seed: 0x6675_7A7A)
    let inputs = 400
    let accepted = (0..<inputs).count { _ in target.run(mutator.next()) }
    #expect((inputs / 50..<inputs).contains(accepted))
  }

  @Test("What a fuzzer found stays mended")
  func corpus() throws {
    let corpus = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("Corpus")
    for name in try FileManager.default.contentsOfDirectory(atPath: corpus.path) where name != "README.md" {
      let target = try #require(FuzzTarget(rawValue: name))
      let folder = corpus.appendingPathComponent(name)
      for file in try FileManager.default.contentsOfDirectory(at: folder, includingPropertiesForKeys: nil) {
        target.run(Array(try Data(contentsOf: file)))
      }
    }
  }
}
