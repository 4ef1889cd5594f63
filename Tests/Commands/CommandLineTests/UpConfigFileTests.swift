import ArgumentParser
import Foundation
import Machines
import TestKit
import Testing

@testable import ClusterCommands

@Suite struct UpConfigFileTests {
  private func options(_ text: String, _ given: String..., encoding: String.Encoding = .utf8) throws -> UpOptions {
    let folder = TestFolder()
    try #require(text.data(using: encoding)).write(to: URL(fileURLWithPath: folder.path + "/up.yaml"))
    let arguments = try UpConfigFile.expand(["up", "--config", folder.path + "/up.yaml"] + given)
    withExtendedLifetime(folder) {}
    return try UpOptions(UpCommand.parse(Array(arguments.dropFirst())))
  }

  @Test func keysAreFlagsAndTheCommandLineOverridesThem() throws {
    let text =
      "# Saved on Windows\r\nnode-label:\r\n  - a=1.10\r\n  - b=no\r\nmax-pods: 200\r\n"
      + "expose-metrics: True\r\nkeep-pods: false\r\nnode-name:\r\n"
    let all = try options(text, encoding: .utf16)
    #expect(all.extra["node"] == ["--node-labels=a=1.10", "--node-labels=b=no", "--max-pods=200"])
    #expect(all.flags.exposeMetrics && !all.flags.keepPods)
    #expect(
      try options(text, "--node-labels=c=d", "--max-pods", "7").extra["node"] == ["--node-labels=c=d", "--max-pods=7"])
    #expect(try options("---\n# nothing yet\n").extra["node"] == [])
  }

  @Test(arguments: [
    ("max-pod: 1", "--max-pods"), ("max-pod:", "max-pod"), ("max-pods: many", "many"),
    ("keep-pods: maybe", "true or false"),
    ("node-label: {a: b}", "list"), ("- a", "mapping"), ("a: [", "line"), ("service: true", "command line"),
    ("--max-pods: 1", "dashes"), ("max-pods: 1\nmax-pods: 2", "max-pods"),
  ])
  func aFaultNamesTheFile(text: String, reason: String) {
    let message = String(describing: #expect(throws: (any Error).self) { try options(text) })
    #expect(message.contains("up.yaml") && message.contains(reason))
  }
}
