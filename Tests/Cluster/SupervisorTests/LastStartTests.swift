import Foundation
import Testing

@testable import Supervisor

@Suite struct LastStartTests {
  private func command(after line: [String], in folder: String, with words: [String]) -> String? {
    LastStart(ServiceSettings(commandLine: line, workingDirectory: folder, environment: [:]))
      .commandAfterRestore(with: words)
  }

  @Test func `a restored machine keeps its flags, but not those of its join`() {
    let line: [String] = [
      "up", "--join", "https://192.0.2.1:6443", "--token", "made-up", "--control-plane", "--store-ports=2379",
      "--config", "my up.yaml", "--no-node", "--data-dir", "/old",
    ]
    #expect(
      command(after: line, in: "/srv", with: ["--no-node", "--data-dir", "/new"])
        == "cd /srv; martlet up --no-node --data-dir /new --config 'my up.yaml' --keep-pods")
  }

  @Test func `the command changes the directory only if the last start was in another`() {
    let here: String = FileManager.default.currentDirectoryPath
    #expect(command(after: ["up"], in: here, with: ["--data-dir", "/a"]) == "martlet up --data-dir /a --keep-pods")
  }

  @Test func `a restore finds the store's ports and the configuration file`() {
    let line = ["up", "--store-ports", "2379", "--config=up.yaml"]
    let start = LastStart(ServiceSettings(commandLine: line, workingDirectory: "/srv", environment: [:]))
    #expect(start.value(of: "--store-ports") == "2379" && start.configFile == "/srv/up.yaml")
  }

  @Test func `the flags of a supervised node are none of martlet up`() {
    #expect(command(after: ["node", "--supervise"], in: "/", with: []) == nil)
  }
}
