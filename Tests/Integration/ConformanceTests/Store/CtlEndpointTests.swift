import Foundation
import TestKit
import Testing

extension StoreConformance.CtlCommands {
  @Test("Where an endpoint hangs up, is silent or breaks off, the next one is asked")
  func rudeEndpoints() throws {
    let cluster = try StoreCluster()
    let good = cluster.members[0].endpoint
    #expect(try ctl(good, ["put", "a", "1"]).output == "OK\n")
    for manners in [RudeServer.Manners.closes, .silent, .breaksOff] {
      let rude = try RudeServer(manners)
      let outcome = try ctl("\(rude.endpoint), \(good)", ["get", "a"])
      #expect(outcome.output == "a\n1\n" && outcome.status == 0, "\(manners): \(outcome.errors)")
      #expect(rude.visitors > 0, "\(manners)")
    }
  }

  @Test("A write is not made twice: where the connection breaks under it, that is said, in words that are no server's")
  func brokenWrite() throws {
    let cluster = try StoreCluster()
    let rude = try RudeServer(.breaksOff)
    let outcome = try ctl("\(rude.endpoint),\(cluster.members[0].endpoint)", ["put", "a", "1"])
    #expect(outcome.status == 1 && outcome.output.isEmpty)
    #expect(!outcome.errors.contains("rpc error"), "\(outcome.errors)")
    #expect(outcome.errors.hasSuffix("Error: context deadline exceeded\n"), "\(outcome.errors)")
    #expect(outcome.errors.contains(#""level":"warn""#), "why is told in a line of the log")
    #expect(rude.visitors == 1)
    #expect(try ctl(cluster.members[0].endpoint, ["get", "a"]).output == "")
  }

  @Test("An endpoint that can't be reached is unhealthy on standard error; without any endpoint nothing is tried")
  func unreachable() throws {
    let flags = ["--dial-timeout=1s", "--command-timeout=1s"]
    let nobody = "127.0.0.1:\(try Loopback.freePort())"
    let health = try ctl(nobody, flags + ["endpoint", "health"])
    #expect(health.status == 1 && health.output.isEmpty)
    #expect(
      health.errors.contains("\(nobody) is unhealthy: failed to commit proposal: context deadline exceeded\n"))
    let get = try ctl(nobody, flags + ["get", "a"])
    #expect(get.errors.contains("can't connect to \(nobody): connection refused"), "\(get.errors)")
    let none = try ctl("", ["get", "a"])
    #expect(none.status == 2 && none.errors == "Error: etcdclient: no available endpoints\n")
  }

  @Test("Flags of later etcdctls: bounds of revisions, members as one of them knows them, a token in place of a login")
  func laterFlags() throws {
    let cluster = try StoreCluster()
    let endpoint = cluster.members[0].endpoint
    for key in ["a", "b", "c", "a"] { #expect(try ctl(endpoint, ["put", key, "1"]).status == 0) }
    func keys(_ flags: String...) throws -> [Substring] {
      try ctl(endpoint, ["get", "", "--prefix", "--keys-only"] + flags).output.split(separator: "\n")
    }
    #expect(try keys("--min-mod-rev=4") == ["a", "c"])
    #expect(try keys("--max-mod-rev=4") == ["b", "c"])
    #expect(try keys("--min-create-rev=3", "--max-create-rev=3") == ["b"])
    #expect(try ctl(endpoint, ["member", "list", "--consistency=s"]).output.contains("started"))
    for command in [["user", "add", "root:r"], ["user", "grant-role", "root", "root"], ["auth", "enable"]] {
      #expect(try ctl(endpoint, command).status == 0)
    }
    let connection = try LoopbackConnection(port: cluster.members[0].clientPort)
    let login = #"{"name":"root","password":"r"}"#
    connection.send("POST /v3/auth/authenticate HTTP/1.0\r\nContent-Length: \(login.utf8.count)\r\n\r\n\(login)")
    let answer = String(decoding: connection.receiveAll(seconds: 10).bytes, as: UTF8.self)
    let token = try #require(answer.components(separatedBy: #""token":""#).last?.components(separatedBy: "\"").first)
    #expect(try ctl(endpoint, ["get", "a"]).status == 1)
    #expect(try ctl(endpoint, ["--auth-jwt-token", token, "get", "a"]).output == "a\n1\n")
    let nobody = try ctl(endpoint, ["--user=root:", "get", "a"])
    #expect(nobody.errors.hasSuffix("Error: etcdserver: user name is empty\n"), "without a password there is no login")
  }

  /// What etcdctl 3.5 says; it prints the command's usage besides.
  @Test(
    "A flag that makes no sense is refused in etcdctl's words",
    arguments: [
      ("--bad=3", "unknown flag: --bad"), ("-zq", "unknown shorthand flag: 'z' in -zq"),
      ("--rev", "flag needs an argument: --rev"), ("-w", "flag needs an argument: 'w' in -w"),
      ("--limit=1.5", #"invalid argument "1.5" for "--limit" flag: strconv.ParseInt: parsing "1.5": invalid syntax"#),
      (
        "--hex=maybe", #"invalid argument "maybe" for "--hex" flag: strconv.ParseBool: parsing "maybe": invalid syntax"#
      ),
    ])
  func flagErrors(flag: String, error: String) throws {
    let outcome = try ctl("127.0.0.1:1", ["get", "a", flag])
    #expect(outcome.status == 1 && outcome.errors == "Error: \(error)\n", "\(outcome.errors)")
  }

  @Test("A watcher at a member without a leader is told so")
  func watchWithoutLeader() throws {
    let folder = TestFolder()
    let port = try Loopback.freePort()
    let peers = try (0..<2).map { _ in "http://127.0.0.1:\(try Loopback.freePort())" }
    let process = try Peers.martlet!.start([
      "store", "--name=a", "--data-dir=\(folder.path)/data", "--listen-client-urls=http://127.0.0.1:\(port)",
      "--listen-peer-urls=\(peers[0])", "--initial-advertise-peer-urls=\(peers[0])",
      "--initial-cluster=a=\(peers[0]),b=\(peers[1])",
    ])
    defer { process.kill() }
    let endpoint = "127.0.0.1:\(port)"
    #expect(try waitUntil(seconds: 15) { try ctl(endpoint, ["get", "a", "--consistency=s"]).status == 0 })
    let outcome = try ctl(endpoint, ["watch", "a"])
    #expect(outcome.status == 5)
    #expect(
      outcome.errors.hasSuffix(
        "watch was canceled (etcdserver: no leader)\nError: watch is canceled by the server\n"), "\(outcome.errors)")
  }

  @Test("Endpoints may be unix sockets")
  func unixSocket() throws {
    let folder = TestFolder()
    let socket = "\(folder.path)/store.sock"
    let port = try Loopback.freePort()
    let peer = "http://127.0.0.1:\(try Loopback.freePort())"
    let process = try Peers.martlet!.start([
      "store", "--data-dir=\(folder.path)/data",
      "--listen-client-urls=unix://\(socket),http://127.0.0.1:\(port)",
      "--advertise-client-urls=http://127.0.0.1:\(port)", "--listen-peer-urls=\(peer)",
      "--initial-advertise-peer-urls=\(peer)",
    ])
    defer { process.kill() }
    #expect(
      waitUntil(seconds: 15) { Loopback.get(port: port, path: "/health")?.contains(#""true""#) == true },
      "\(process.errors)")
    #expect(try ctl("unix://\(socket)", ["put", "a", "1"]).output == "OK\n")
    #expect(try ctl("unix://\(socket)", ["endpoint", "health"]).output.hasPrefix("unix://\(socket) is healthy"))
    #expect(try ctl("unix://\(socket)", ["put", "b", "0"]).output == "OK\n")
    let sorted = try ctl("unix://\(socket)", ["get", "--stream", "--sort-by", "VALUE", "a", "c"])
    #expect(sorted.output == "b\n0\na\n1\n", "\(sorted.errors)")
    let missing = try ctl("unix://\(socket)x", ["--dial-timeout=1s", "--command-timeout=1s", "get", "a"])
    #expect(missing.status == 1 && missing.errors.hasSuffix("Error: context deadline exceeded\n"))
    let malformed = try ctl("unix://", ["get", "a"])
    #expect(malformed.status == 128 && malformed.errors.contains("unix://PATH"), "\(malformed.errors)")
  }

  @Test("check datascale tells the memory that keys take, and leaves none behind")
  func dataScale() throws {
    let cluster = try StoreCluster()
    let endpoint = cluster.members[0].endpoint
    let outcome = try ctl(endpoint, ["check", "datascale", "--load=s", "--auto-compact"])
    let lines = outcome.output.split(separator: "\n").map(String.init)
    #expect(
      lines.first
        == "Start data scale check for work load [10000 key-value pairs, 1024 bytes per key-value, 50 concurrent clients]."
    )
    #expect(lines.dropFirst().first?.hasPrefix("Compacting with revision ") == true)
    let last = try #require(lines.last?.firstMatch(of: /^PASS: Approximate system memory used : ([0-9.]+) MB\.$/))
    #expect((Double(last.1) ?? 0) > 10, "ten thousand keys of a kilobyte: \(last.1) MB")
    #expect(outcome.status == 0)
    #expect(
      try ctl(endpoint, ["get", "", "--prefix", "--count-only", "-w", "fields"]).output.contains("\"Count\" : 0"))
    #expect(try ctl(endpoint, ["put", "/etcdctl-check-datascale/x", "1"]).output == "OK\n")
    let refused = try ctl(endpoint, ["check", "datascale"])
    #expect(refused.status == 3 && refused.errors.contains("has keys. Delete with etcdctl del --prefix"))
    #expect(try ctl(endpoint, ["check", "datascale", "--load=huge"]).errors == "Error: unknown load option huge\n")
  }

  private func ctl(_ endpoints: String, _ arguments: [String]) throws -> Program.Outcome {
    try Peers.martlet!.run(["ctl", "--endpoints", endpoints] + arguments, seconds: 60)
  }
}
