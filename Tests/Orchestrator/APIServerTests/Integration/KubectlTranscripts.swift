import Dispatch
import Foundation
import KubeAPI
import RequestHandlers
import TestKit
import Testing

@testable import APIServer

/// What the real kubectl prints against the API server, on a real etcd where there is one.
/// The server has the oldest version of Kubernetes, except for the files `newest-*`.
///
/// A command is a line for the shell; the lines below it are its standard input. Two words are the
/// runner's own: `begin NAME COMMAND` starts a command in the background and waits for its first words, `end NAME
/// lines=COUNT` waits until it has printed so many lines, stops it, and shows them.
@Suite("kubectl", .serialized, .timeLimit(.minutes(5)), .needs("etcd", "curl", "jq"))
struct KubectlTranscripts {
  @Test(
    "prints what it does against Kubernetes",
    .needs("kubectl"),
    arguments: GoldenRunner().files)
  func transcript(_ file: String) async throws {
    let etcd = EtcdFixture.binary == nil ? nil : try EtcdFixture()
    let server = try await ServerFixture(
      store: etcd == nil ? MemoryStore() : nil, endpoints: etcd?.endpoints ?? [],
      version: file.hasPrefix("newest-") ? .newest : .oldest
    ) { $0.makesStandardObjects = file == "access.txt" }
    // Waiting for processes must not take the threads that the server runs on.
    let result: Result<Void, any Error> = await withCheckedContinuation { continuation in
      DispatchQueue.global().async {
        let session = Session(server: server)
        continuation.resume(
          returning: Result { try GoldenRunner().run(file) { try session.perform($0) } })
      }
    }
    await server.stop()
    withExtendedLifetime(etcd) {}
    try result.get()
  }

  private final class Session {
    private let server: ServerFixture
    private var background: [String: RunningProgram] = [:]

    init(server: ServerFixture) { self.server = server }

    func perform(_ command: GoldenCommand) throws -> String {
      let line = String(command.text.split(separator: "\n")[0])
      switch command.name {
      case "begin":
        let words = line.split(separator: " ", maxSplits: 2)
        let running = try Shell.start(
          "exec \(words[2]) >'\(file(String(words[1])))' 2>&1", environment: server.environment)
        background[String(words[1])] = running
        _ = waitUntil(seconds: 60) { !said(String(words[1])).isEmpty }
        return ""
      case "end":
        let name = command.arguments[0]
        guard let running = background.removeValue(forKey: name) else { return "no such command" }
        _ = waitUntil(seconds: 60) { said(name).split(separator: "\n").count >= command.integer("lines") ?? 0 }
        running.kill()
        return normalise(said(name))
      default:
        let outcome = try Shell.run(line, input: command.input, environment: server.environment)
        let text = normalise(outcome.output)
        return outcome.code == 0 ? text : text + "exit \(outcome.code)"
      }
    }

    private func file(_ name: String) -> String { "\(server.directory.path)/\(name).output" }

    /// What a command in the background has printed.
    private func said(_ name: String) -> String {
      (try? String(contentsOfFile: file(name), encoding: .utf8)) ?? ""
    }

    /// Takes out what differs from run to run: ports, and ages that the client counts itself.
    private func normalise(_ text: String) -> String {
      var lines: [String] = []
      for line in text.split(separator: "\n", omittingEmptySubsequences: false) {
        var kept = String(line).replacingOccurrences(of: ":\(server.port)", with: ":PORT")
        while kept.last == " " { kept.removeLast() }
        lines.append(kept)
      }
      return lines.joined(separator: "\n")
    }
  }
}
