import Dispatch
import EtcdTransport
import Foundation
import TestKit

#if canImport(Glibc)
  import Glibc
#endif

/// A real etcd for a test: one or several members with fresh data, on ports of their own.
///
/// The program is the one that `Scripts/prepare/fetch-peers` fetched.
final class EtcdFixture: @unchecked Sendable {
  // Used by one test at a time; the processes are the only state.
  private var processes: [RunningProgram] = []
  private let directory = TemporaryDirectory()
  private(set) var endpoints: [StoreClient.Endpoint] = []

  static let binary = Peers.etcd?.path

  /// Starts `members` members and waits until they answer.
  init(members: Int = 1) throws {
    guard let binary = Self.binary else { throw FixtureError("there is no etcd") }
    let ports = try (0..<(2 * members)).map { _ in try Loopback.freePort() }
    let cluster = (0..<members).map { "m\($0)=http://127.0.0.1:\(ports[2 * $0 + 1])" }
      .joined(separator: ",")
    for member in 0..<members {
      let client = "http://127.0.0.1:\(ports[2 * member])"
      let peer = "http://127.0.0.1:\(ports[2 * member + 1])"
      let arguments = [
        "--name", "m\(member)", "--data-dir", "\(directory.path)/m\(member)",
        "--listen-client-urls", client, "--advertise-client-urls", client,
        "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
        "--initial-cluster", cluster, "--log-level", "error",
      ]
      processes.append(try Program(path: binary).start(arguments))
      endpoints.append(StoreClient.Endpoint(host: "127.0.0.1", port: ports[2 * member]))
    }
    for endpoint in endpoints {
      try Shell.wait("curl -sf -o /dev/null http://\(endpoint)/health")
    }
  }

  /// Stops a member without letting it go: its port stays open and nothing answers.
  func freeze(_ member: Int) { processes[member].signal(SIGSTOP) }
  func thaw(_ member: Int) { processes[member].signal(SIGCONT) }
  func killMember(_ member: Int) { processes[member].signal(SIGKILL) }

  deinit { for process in processes { process.kill() } }
}

struct FixtureError: Error, CustomStringConvertible {
  var description: String
  init(_ description: String) { self.description = description }
}

/// Commands of the shell.
enum Shell {
  struct Outcome {
    var output: String
    var code: Int32
  }

  /// The longest that a command may take, in seconds: one that hangs must fail its test, not stop the run.
  private static let patience = 120

  /// The test's environment, with the folder of `Peers.kubectl` first on the PATH.
  private static let inherited: [String: String] = {
    var environment = ProcessInfo.processInfo.environment
    let folder = Peers.kubectl.map { URL(fileURLWithPath: $0.path).deletingLastPathComponent().path }
    environment["PATH"] = [folder, environment["PATH"]].compactMap { $0 }.joined(separator: ":")
    return environment
  }()

  /// Runs a step of a test's set-up, whose failure ends the test with the command's own message.
  static func setUp(_ command: String, environment: [String: String] = [:]) async throws {
    let outcome = try await runApart(command, environment: environment)
    guard outcome.code == 0 else { throw FixtureError("\(command) ended with \(outcome.code): \(outcome.output)") }
  }

  /// Runs a command to its end; standard output and error come together. After two minutes it is ended,
  /// with code 124.
  static func run(
    _ command: String, input: String = "", environment: [String: String] = [:]
  ) throws -> Outcome {
    // A pipe, and not a file: the output is whole only when the command's background jobs have ended.
    let outcome = try Program(path: "/usr/bin/timeout").run(
      ["\(patience)", "/bin/bash", "-o", "pipefail", "-c", #"/bin/sh -c "$0" 2>&1 | cat"#, command], input: input,
      environment: inherited.merging(environment) { $1 }, seconds: Double(patience))
    return Outcome(output: outcome.output, code: outcome.status)
  }

  static func start(_ command: String, environment: [String: String] = [:]) throws -> RunningProgram {
    try Program(path: "/bin/sh").start(["-c", command], environment: inherited.merging(environment) { $1 })
  }

  /// As `run`, away from the threads that Swift's tasks run on: a server in this process needs them to
  /// answer, and there may be as few as two.
  static func runApart(
    _ command: String, input: String = "", environment: [String: String] = [:]
  ) async throws -> Outcome {
    let result: Result<Outcome, any Error> = await withCheckedContinuation { continuation in
      DispatchQueue.global().async {
        continuation.resume(
          returning: Result { try run(command, input: input, environment: environment) })
      }
    }
    return try result.get()
  }

  /// Repeats a command until it succeeds, for a minute.
  static func wait(_ command: String) throws {
    for _ in 0..<1_200 {
      if try run(command).code == 0 { return }
      usleep(50_000)
    }
    throw FixtureError("never succeeded: \(command)")
  }
}
