import Foundation
import TestKit
import Testing

/// Members that are started one by one, as an operator does it.
final class GrowingCluster: @unchecked Sendable {
  // Changed by the test's thread only; the writer's thread reads `ports`, which never change.
  let ports: [(client: Int, peer: Int)]
  private(set) var processes: [Int: RunningProgram] = [:]
  private let folder = TestFolder()
  private var added: Set<Int> = [0]

  init() throws {
    ports = try (0..<3).map { _ in (try Loopback.freePort(), try Loopback.freePort()) }
  }

  deinit { for process in processes.values { process.kill() } }

  private func peer(_ index: Int) -> String { "http://127.0.0.1:\(ports[index].peer)" }

  func log(_ index: Int) -> String { processes[index]?.errors ?? "" }

  func start(_ index: Int, state: String, members: [Int]? = nil, flags: [String] = []) throws {
    let client = "http://127.0.0.1:\(ports[index].client)"
    let named = members ?? (state == "new" ? [0] : added.sorted())
    let cluster = named.map { "m\($0)=\(peer($0))" }.joined(separator: ",")
    processes[index] = try Peers.martlet!.start(
      [
        "store", "--name", "m\(index)", "--data-dir", "\(folder.path)/m\(index)",
        "--listen-client-urls", client, "--advertise-client-urls", client,
        "--listen-peer-urls", peer(index), "--initial-advertise-peer-urls", peer(index),
        "--initial-cluster", cluster, "--initial-cluster-state", state, "--log-level", "warn",
      ] + flags)
  }

  func stop(_ index: Int) {
    processes[index]?.signal(SIGTERM)
    if processes[index]?.waitUntilExit(seconds: 10) == false { processes[index]?.kill() }
  }

  /// Removes a member's data.
  func forget(_ index: Int) {
    try? FileManager.default.removeItem(atPath: "\(folder.path)/m\(index)")
    added.remove(index)
  }

  func isHealthy(_ index: Int) -> Bool {
    waitUntil(seconds: 15) {
      Loopback.get(port: ports[index].client, path: "/health")?.contains(#""health":"true""#)
        == true
    }
  }

  /// Runs etcdctl against the member at `index`. Returns its standard output followed by its standard error.
  func ctl(_ index: Int, _ arguments: [String]) throws -> String {
    let outcome = try Peers.etcdctl!.run(
      ["--endpoints", "127.0.0.1:\(ports[index].client)"] + arguments)
    return outcome.output + outcome.errors
  }

  /// Adds a member through one that runs, and gives its id.
  @discardableResult
  func add(_ index: Int, _ flags: String...) throws -> String {
    let through = added.first { processes[$0]?.isRunning == true } ?? 0
    var said = ""
    // Like etcd, right after a change the cluster may be found unhealthy.
    _ = waitUntil(seconds: 10, every: 0.2) {
      said =
        (try? ctl(
          through, ["member", "add", "m\(index)", "--peer-urls", peer(index)] + flags)) ?? ""
      return said.contains("added to cluster") || said.contains("already exists")
    }
    added.insert(index)
    // The answer to the first try may have been lost.
    if said.contains("already exists") { return try id(of: index) }
    guard let match = said.firstMatch(of: /Member +([0-9a-f]+) added/) else {
      throw ProgramError("a member could not be added: \(said)")
    }
    return String(match.1)
  }

  func list() throws -> String { try ctl(added.sorted().first!, ["member", "list"]) }

  func id(of index: Int) throws -> String {
    let line = try list().split(separator: "\n").first { $0.contains(":\(ports[index].peer)") }
    return String(try #require(line).prefix { $0 != "," })
  }

  func leader() throws -> Int {
    var leader: Int?
    _ = waitUntil(seconds: 20) {
      leader = (0..<3).first { index in
        Loopback.get(port: ports[index].client, path: "/metrics")?.contains("etcd_server_is_leader 1\n") == true
      }
      return leader != nil
    }
    return try #require(leader)
  }
}
