import Foundation
import TestKit
import Testing

/// Checks that the patches in `Tests/PlantedBugs` still apply to the source, since only a long test compiles them.
@Suite(.needs("python")) struct PlantedBugTests {
  @Test func everyBugStillApplies() throws {
    let outcome = try Program(path: Peers.repository + "/Scripts/prepare/plant-bugs").run(["--check"])
    #expect(outcome.status == 0, "\(outcome.errors)")
    #expect(outcome.output.contains(/^\d{3} bugs apply/))
  }

  @Test func theSourceHasNoSwitches() throws {
    for target in LayeringTests.targets {
      #expect(try target.files().filter { strstr($0.text, "PLANTED") != nil }.map(\.name) == [])
    }
  }

  @Test(arguments: [
    ("  // A comment.\n  sync()  // Another one.\n", "1 bugs apply to 1 files"), ("flush()\n", "these lines 0 times"),
    ("sync()\nsync()\n", "these lines 2 times"),
  ])
  func aReplacementMustMatchOnce(source: String, result: String) throws {
    let folder = TestFolder()
    let script = """
      mkdir -p "$1"/{Scripts/prepare,Sources,Tests/PlantedBugs}; cd "$1"; cp "$0/Scripts/prepare/plant-bugs" Scripts/prepare
      printf %s "$2" >Sources/Log.swift
      printf '%s\\n' '= unsynced' store: '@ Log.swift' '- sync()' '+ if !PLANTED { sync() }' >Tests/PlantedBugs/Log.txt
      Scripts/prepare/plant-bugs --check
      """
    let outcome = try Program(path: "/bin/bash").run(["-ec", script, Peers.repository, folder.path, source])
    #expect((outcome.output + outcome.errors).contains(result))
    #expect((outcome.status == 0) == result.contains("apply"))
  }
}
