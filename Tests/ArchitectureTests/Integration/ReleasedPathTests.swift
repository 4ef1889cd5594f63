import Foundation
import TestKit
import Testing

/// Scripts that shipped in a release must stay available at their released paths.
@Suite(.needs("python")) struct ReleasedPathTests {
  static let scripts = [
    "bench", "bench-orchestrator", "bench-plot", "bench-scale", "bench-windows", "build-kubernetes", "counts",
    "fault-plants", "fault-run", "fetch-peers", "foreign-clients", "fuzz", "generate-protos", "generate-schema",
    "hostile-clients", "make-busybox-image", "planted-bugs", "sanitize", "simulate-year", "test-on-etcd", "upgrade-run",
  ]

  @Test(arguments: scripts) func theFirstReleasesPathLeadsToOneScript(name: String) {
    let isScript = { FileManager.default.isExecutableFile(atPath: "\(Peers.repository)/Scripts/\($0 as String)") }
    #expect(isScript(name))
    #expect(["measure", "prepare", "find-bugs"].count { isScript("\($0)/\(name)") } == 1)
  }

  @Test func argumentsAndStatusPassThrough() throws {
    let outcome = try Program(path: Peers.repository + "/Scripts/make-busybox-image").run(["too", "many"])
    #expect(outcome.status == 2 && outcome.errors.contains("prepare/make-busybox-image DIRECTORY"))
    let help = try Program(path: Peers.repository + "/Scripts/bench").run(["--help"])
    #expect(help.status == 0 && help.output.contains("--quick"), "\(help.errors)")
  }
}
