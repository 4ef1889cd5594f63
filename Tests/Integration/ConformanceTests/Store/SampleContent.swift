import Foundation
import TestKit

#if canImport(Glibc)
  import Glibc
#endif

extension StoreConformance {
  /// A store with something of everything, and what is asked of it before and after it moved to another server.
  enum SampleContent {
    /// Commands whose output must be the same before and after.
    static let questions: [([String], String)] = [
      (["get", "", "--prefix", "-w", "fields"], "root:secret"),
      (["get", "", "--prefix", "--rev=12", "-w", "fields"], "root:secret"),
      (["get", "", "--prefix", "--rev=25"], "root:secret"),
      (["get", "", "--prefix", "--rev=9"], "root:secret"),
      (["get", "", "--prefix", "--count-only", "-w", "fields"], "root:secret"),
      (["lease", "list"], "root:secret"),
      (["lease", "timetolive", "7b", "--keys"], "root:secret"),
      (["user", "list"], "root:secret"),
      (["user", "get", "writer", "--detail"], "root:secret"),
      (["user", "get", "root"], "root:secret"),
      (["role", "list"], "root:secret"),
      (["role", "get", "writing"], "root:secret"),
      (["role", "get", "root"], "root:secret"),
      (["auth", "status"], "root:secret"),
      (["alarm", "list"], "root:secret"),
      (["get", "k1"], "writer:wrong"),
      (["get", "k1"], "writer:w"),
      (["get", "written/1"], "writer:w"),
    ]

    static func fill(_ ctl: Etcdctl) throws {
      for index in 0..<12 { try ctl(["put", "k\(index % 4)", "value \(index)"]) }
      try ctl(["del", "k2"])
      try ctl(["compact", "8"])
      try ctl(["put", "k2", "again"])
      try ctl(["put", "large"], input: String(repeating: "0123456789", count: 90_000))
      try ctl(["put", "written/1", "by root"])
      for index in 0..<40 { try ctl(["put", "many/\(index)", "x"]) }
      try ctl(["del", "many/1", "--prefix"])
      // etcd's JSON gateway would do, but its etcdctl can't choose a lease's id: txn neither.
      let lease = try ctl.grantLease(id: 0x7B, seconds: 900)
      try ctl(["put", "leased/long", "l", "--lease=\(lease)"])
      let short = try ctl.grantLease(id: 0x7C, seconds: 60)
      try ctl(["put", "leased/short", "s", "--lease=\(short)"])
      try ctl(["txn"], input: "\nput t1 a\nput t2 b\ndel k3\n\n\n")
      try ctl(["user", "add", "root:secret"])
      try ctl(["user", "grant-role", "root", "root"])
      try ctl(["user", "add", "writer:w"])
      try ctl(["user", "add", "nobody", "--no-password"])
      try ctl(["role", "add", "writing"])
      try ctl(["role", "grant-permission", "writing", "readwrite", "written/", "written0"])
      try ctl(["role", "grant-permission", "writing", "read", "large"])
      try ctl(["user", "grant-role", "writer", "writing"])
      try ctl(["auth", "enable"])
    }
  }

  /// etcdctl for one cluster; ids in its output are masked.
  struct Etcdctl {
    var endpoints: String

    /// - Returns: standard output and errors.
    @discardableResult
    func callAsFunction(
      _ arguments: [String], user: String? = nil, input: String = ""
    ) throws -> String {
      let outcome = try Peers.etcdctl!.run(
        arguments + (user.map { ["--user", $0] } ?? []), input: input,
        environment: ["ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": endpoints], seconds: 20)
      let errors = outcome.errors.split(separator: "\n").filter { !$0.hasPrefix(#"{"level":"#) }
        .joined(separator: "\n")
      return Self.masked(outcome.output + errors)
    }

    /// The lines that a watch prints at once.
    func watched(_ arguments: [String]) throws -> [String] {
      let running = try Peers.etcdctl!.start(
        arguments + ["--user", "root:secret"],
        environment: ["ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": endpoints])
      defer { running.kill() }
      // Events come in as many messages as the server likes: their order alone is promised.
      func events() -> [String] {
        running.output.split(separator: "\n").dropLast(running.output.hasSuffix("\n") ? 0 : 1)
          .flatMap { line in line.split(separator: #"{"kv":"#).dropFirst().map { Self.event($0) } }
      }
      // The last of what `fill` puts.
      _ = waitUntil(seconds: 20) { events().last?.contains(#""key":"dDI=""#) == true }
      return events()
    }

    /// An event without the brackets of what it stands in.
    private static func event(_ text: Substring) -> String {
      var text = String(text.prefix { $0 != "}" })
      text.replace(/"type":1/) { _ in "" }
      return text
    }

    /// Makes a lease of a chosen id, through the JSON gateway.
    func grantLease(id: Int64, seconds: Int) throws -> String {
      let outcome = try Program(path: "/usr/bin/curl").run([
        "-s", "http://\(endpoints)/v3/lease/grant", "-d", #"{"ID":\#(id),"TTL":\#(seconds)}"#,
      ])
      guard outcome.output.contains("\"ID\":\"\(id)\"") else {
        throw ProgramError("no lease: \(outcome.output)\(outcome.errors)")
      }
      return String(id, radix: 16)
    }

    private static func masked(_ text: String) -> String {
      var text = text
      text.replace(/"(ClusterID|MemberID|RaftTerm)" : [0-9]+/) { "\"\($0.1)\" : *" }
      // etcd lists leases in the order of their expiry.
      if text.hasPrefix("found ") {
        text = text.split(separator: "\n").sorted().joined(separator: "\n")
      }
      text.replace(/remaining\([0-9]+s\)/) { _ in "remaining(*)" }
      return text
    }
  }

  /// A member that was made from a snapshot: one of ours, or an etcd.
  struct RestoredStore {
    let endpoint: String
    let process: RunningProgram

    enum Server {
      case martlet
      case etcd
    }

    init(
      _ file: String, in folder: TestFolder, _ flags: [String] = [], as server: Server = .martlet
    ) throws {
      let (client, peer) = (try Loopback.freePort(), try Loopback.freePort())
      let identity = [
        "--name", "m0", "--data-dir", "\(folder.path)/m0",
        "--initial-cluster", "m0=http://127.0.0.1:\(peer)",
        "--initial-advertise-peer-urls", "http://127.0.0.1:\(peer)",
      ]
      let outcome =
        switch server {
        case .martlet: try Peers.martlet!.run(["util", "import", file] + identity + flags)
        case .etcd: try Peers.etcdutl!.run(["snapshot", "restore", file] + identity + flags)
        }
      guard outcome.status == 0 else { throw ProgramError(outcome.errors) }
      let listening = [
        "--listen-client-urls", "http://127.0.0.1:\(client)",
        "--advertise-client-urls", "http://127.0.0.1:\(client)",
        "--listen-peer-urls", "http://127.0.0.1:\(peer)", "--log-level", "warn",
      ]
      process =
        switch server {
        case .martlet: try Peers.martlet!.start(["store"] + identity + listening)
        case .etcd: try Peers.etcd!.start(identity + listening)
        }
      endpoint = "127.0.0.1:\(client)"
      let isHealthy = waitUntil(seconds: 15) {
        Loopback.get(port: client, path: "/health")?.contains(#""health":"true""#) == true
      }
      guard isHealthy else { throw ProgramError("not healthy: \(process.errors)") }
    }
  }
}
