import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// Tests the output of a member that log pipelines and alerts depend on.
  @Suite(.serialized) struct Logs {
    private static let ready = "ready to serve client requests"
    private static let strace = "/usr/bin/strace"

    private static func start(_ member: Lone, _ flags: [String]) throws -> RunningProgram {
      let running = try Peers.martlet!.start(member.arguments + ["--log-level=info"] + flags)
      try #require(waitUntil(seconds: 30) { running.errors.contains(ready) }, "\(running.errors)")
      return running
    }

    private static func ctl(_ port: Int, _ arguments: String...) throws {
      try Peers.martlet!.setUp(["ctl", "--endpoints", "127.0.0.1:\(port)"] + arguments)
    }

    @Test("JSON has etcd's keys, values as fields, and users' text as it was given")
    func json() throws {
      let member = try Lone()
      let name = "a \"b\" {error}\\\n\u{1B}ü"
      let running = try Self.start(member, ["-log-format", "json", "--max-wals=5", "--name", name])
      running.signal(SIGTERM)
      try #require(running.waitUntilExit(seconds: 30))
      let log = try JSONLog(running.errors)
      let start = try #require(log["starting a new member"].first)
      #expect(start["name"] == name && start["level"] == "info")
      #expect(start["ts"]?.wholeMatch(of: /20\d\d-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z/) != nil)
      let warning = try #require(log["given without effect"].first)
      #expect(warning["level"] == "warn" && warning["flags"]?.hasPrefix("--max-wals") == true)
      #expect(log["serving clients"].first?["address"] == "127.0.0.1:\(member.clientPort)")
      #expect(log[Self.ready].count == 1 && log["stopping"].count == 1)
    }

    @Test("Without the flag the log is text, with values in their sentences")
    func text() throws {
      let member = try Lone()
      let running = try Self.start(member, ["--max-wals=5"])
      #expect(running.errors.contains("warning store: [StoreMember] given without effect: --max-wals: "))
      #expect(running.errors.contains("address=127.0.0.1:\(member.clientPort) [EtcdServer] serving clients"))
    }

    @Test("The last words of a failing start are JSON, however the format was asked for")
    func failingStart() throws {
      let folder = TestFolder()
      let file = folder.path + "/store.yaml"
      try "log-format: json\ndiscovery: http://127.0.0.1:1\n".write(toFile: file, atomically: false, encoding: .utf8)
      let cases: [(arguments: [String], environment: [String: String], key: String, cause: String)] = [
        (["store", "--no-such-flag", "--log-format=json"], [:], "error", "--no-such-flag"),
        (["store", "--heartbeat-interval=0"], ["ETCD_LOG_FORMAT": "json"], "error", "--heartbeat-interval"),
        (["store", "--config-file", file], [:], "error", "--discovery"),
        (["scheduler", "--logging-format", "json"], [:], "err", "--kubeconfig"),
        (["up", "--logging-format=json", "--api-port=0"], [:], "err", "--api-port"),
      ]
      for (arguments, environment, key, cause) in cases {
        let outcome = try Peers.martlet!.run(arguments, environment: environment)
        let last = try JSONLog(outcome.errors)["exiting"].first
        #expect(outcome.status == 2 && last?["level"] == "fatal" && last?[key]?.contains(cause) == true, "\(outcome)")
      }
    }

    @Test("Slow requests and rejected connections are logged in etcd's words, at a bounded rate")
    func warnings() throws {
      let member = try Lone()
      let running = try Self.start(member, ["--log-format=json", "--warning-apply-duration=1ns"])
      func slow() throws -> [[String: String]] { try JSONLog(running.errors)["apply request took too long"] }
      try Self.ctl(member.clientPort, "put", "a", "b")
      try Self.ctl(member.clientPort, "get", "a")
      #expect(try waitUntil(seconds: 10) { try slow().contains { $0["request"] == "read-only requests: 1" } })
      #expect(try slow().contains { $0["request"]?.hasPrefix("log entries") == true })
      #expect(try slow().allSatisfy { $0["expected-duration"] == "1ns" && $0["took"]?.hasSuffix("s") == true })

      let began = Date()
      try Peers.martlet!.setUp(["bench", "--endpoints", member.client, "--total", "500", "--connections", "1"])
      #expect(
        try waitUntil(seconds: 20) {
          try Self.ctl(member.clientPort, "put", "a", "b")
          return try slow().contains { $0["lines-not-logged"] != nil }
        })
      #expect(try slow().count <= 30 + 2 * Int(-began.timeIntervalSinceNow))

      // An HTTP/2 connection must begin with its settings.
      let rude = try LoopbackConnection(port: member.clientPort)
      rude.send(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + [0, 0, 0, 0, 0, 0, 0, 0, 0])
      func rejected() throws -> [String: String]? {
        try JSONLog(running.errors)["rejected connection on client endpoint"].first
      }
      #expect(try waitUntil(seconds: 10) { try rejected() != nil }, "\(running.errors)")
      #expect(try rejected()?["remote-addr"]?.hasPrefix("127.0.0.1:") == true && rejected()?["error"] != nil)
    }

    @Test("A leader that was held up logs its late heartbeat")
    func lateHeartbeat() throws {
      let cluster = try StoreCluster(members: 3, flags: ["--log-format=json"])
      let processes = cluster.members.compactMap(\.process)
      for process in processes { process.signal(SIGSTOP) }
      usleep(400_000)
      for process in processes { process.signal(SIGCONT) }
      let message =
        "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"
      func late() throws -> [[String: String]] { try processes.flatMap { try JSONLog($0.errors)[message] } }
      #expect(try waitUntil(seconds: 10) { try !late().isEmpty })
      #expect(try late().first?["exceeded-duration"] != nil)
    }

    @Test("A write to the log that takes more than a second is logged", .needs("root", "strace"))
    func slowSync() throws {
      let member = try Lone()
      let running = try Self.start(member, ["--log-format=json"])
      let calls = "fdatasync,pwrite64,pwritev,pwritev2"
      let tracer = try Program(path: Self.strace).start(
        ["-f", "-p", "\(running.processID)", "-e", "trace=\(calls)", "-e", "inject=\(calls):delay_exit=1100ms:when=1"])
      defer { tracer.kill() }
      try #require(waitUntil(seconds: 10) { tracer.errors.contains("attached") }, "\(tracer.errors)")
      try Self.ctl(member.clientPort, "put", "a", "b")
      #expect(try waitUntil(seconds: 10) { try !JSONLog(running.errors)["slow fdatasync"].isEmpty }, "\(tracer.errors)")
      #expect(try JSONLog(running.errors)["slow fdatasync"].first?["expected-duration"] == "1s")
    }
  }
}
