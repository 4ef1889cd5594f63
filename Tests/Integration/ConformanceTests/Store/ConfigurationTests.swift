import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

extension StoreConformance {
  /// etcd's configuration file and the flags of everyday operation.
  @Suite(.serialized, .needs("etcdctl"))
  struct Configuration {
    @Test("What stands beside a configuration file is named, and has no effect")
    func flagsBesideAFile() throws {
      let folder = TestFolder()
      let (client, peer) = (try Loopback.freePort(), try Loopback.freePort())
      let file = "\(folder.path)/store.yaml"
      try """
      data-dir: \(folder.path)/data
      listen-client-urls: http://127.0.0.1:\(client)
      listen-peer-urls: http://127.0.0.1:\(peer)
      initial-advertise-peer-urls: http://127.0.0.1:\(peer)
      initial-cluster: default=http://127.0.0.1:\(peer)
      """.write(toFile: file, atomically: false, encoding: .utf8)
      let process = try Peers.martlet!.start(
        ["store", "--config-file", file, "--name", "other"], environment: ["ETCD_LOG_LEVEL": "debug"])
      defer { process.kill() }
      let isNamed = waitUntil(seconds: 15) {
        process.errors.contains(/--name, (ETCD_CORES, )?ETCD_LOG_LEVEL: only the configuration file is used/)
      }
      #expect(isNamed, "\(process.errors)")
    }

    @Test func theFileIsAllThereIs() throws {
      let folder = TestFolder()
      let (client, peer, metrics) = (
        try Loopback.freePort(), try Loopback.freePort(), try Loopback.freePort()
      )
      let file = "\(folder.path)/store.yaml"
      try """
      # etcd's own form.
      name: 'from-file'
      data-dir: \(folder.path)/data
      listen-client-urls: http://127.0.0.1:\(client)
      advertise-client-urls: http://127.0.0.1:\(client)
      listen-peer-urls: http://127.0.0.1:\(peer)
      initial-advertise-peer-urls: http://127.0.0.1:\(peer)
      initial-cluster: from-file=http://127.0.0.1:\(peer)
      listen-metrics-urls: http://127.0.0.1:\(metrics)
      log-level: warn
      quota-backend-bytes: 0
      election-timeout: 2000
      snapshot-count:
      strict-reconfig-check: false
      enable-pprof: true
      grpc-keepalive-interval: 7200000000000
      grpc-keepalive-timeout: 20s
      experimental-watch-progress-notify-interval: 600000000000
      auto-compaction-mode: periodic
      auto-compaction-retention: "1s"
      client-transport-security:
        cert-file:
        client-cert-auth: false
      """.write(toFile: file, atomically: false, encoding: .utf8)
      // The environment and other flags don't count.
      let process = try Peers.martlet!.start(
        ["store", "--config-file", file, "--name", "other"], environment: ["ETCD_LOG_LEVEL": "x"])
      defer { process.kill() }
      let isHealthy = waitUntil(seconds: 15) {
        Loopback.get(port: client, path: "/health")?.contains(#""health":"true""#) == true
      }
      #expect(isHealthy, "\(process.errors)")
      let endpoint = "127.0.0.1:\(client)"
      #expect(
        waitUntil(seconds: 5) {
          (try? ctl(endpoint, ["member", "list"]).contains("from-file")) == true
        })

      // As with etcd no lease is shorter than one and a half election time-outs.
      #expect(try ctl(endpoint, ["lease", "grant", "1"]).contains("TTL(3s)"))

      // The observers' port shows how it is, and nothing of what it holds.
      #expect(
        Loopback.get(port: metrics, path: "/metrics")?.contains("etcd_server_has_leader") == true)
      #expect(Loopback.get(port: metrics, path: "/health")?.hasPrefix("HTTP/1.1 200") == true)
      #expect(Loopback.get(port: metrics, path: "/v3/kv/range")?.hasPrefix("HTTP/1.1 404") == true)
      #expect(try ctl("127.0.0.1:\(metrics)", ["get", "a"]).contains("rror"))

      // History older than a second goes by itself.
      #expect(try ctl(endpoint, ["put", "a", "1"]) == "OK\n")
      #expect(try ctl(endpoint, ["put", "a", "2"]) == "OK\n")
      #expect(
        waitUntil(seconds: 8, every: 0.3) {
          (try? ctl(endpoint, ["get", "a", "--rev=2"]))?.contains("has been compacted") == true
        })
      #expect(try ctl(endpoint, ["get", "a", "--print-value-only"]) == "2\n")
    }

    @Test("Files as people have them start a member, and one warning names what was left out")
    func filesOfPeople() throws {
      let folder = TestFolder()
      let (client, peer) = (try Loopback.freePort(), try Loopback.freePort())
      let file = "\(folder.path)/store.yaml"
      let log = "\(folder.path)/m.log"
      try """
      name: other
      data-dir: Null
      wal-dir: ~
      listen-client-urls: http://127.0.0.1:\(client)
      advertise-client-urls: http://127.0.0.1:\(client)
      listen-peer-urls: http://127.0.0.1:\(peer)
      initial-advertise-peer-urls: http://127.0.0.1:\(peer)
      initial-cluster: m=http://127.0.0.1:\(peer)
      initial-cluster-token: ''
      quota-backend-bytes: 8.589934592e+09
      max-request-bytes: 0x18_0000
      experimental-watch-progress-notify-interval: 1e+07
      experimental-snapshot-catch-up-entries: 5000
      debug: false
      log-output: default
      log-package-levels:
      log-outputs: [/dev/stdout, "\(log)"]
      enable-log-rotation: true
      log-rotation-config-json: '{"maxsize": 1, "compress": true}'
      enable-v2: true
      socket-options: {reuse-address: true}
      client-transport-security:
        # cert-file: /etc/etcd/server.crt
      peer-transport-security: &peers
        peer-client-cert-auth: false
        skip-client-san-verification: true
      Name: m
      name: m
      ---
      name: third
      """.replacing("\n", with: "\r\n").write(toFile: file, atomically: false, encoding: .utf8)
      try String(repeating: "an older line\n", count: 80_000).write(toFile: log, atomically: false, encoding: .utf8)
      let process = try Peers.martlet!.start(
        ["store", "--config-file", file], environment: ["HOME": "\(folder.path)/home"], directory: folder.path)
      defer { process.kill() }
      let isHealthy = waitUntil(seconds: 15) {
        Loopback.get(port: client, path: "/health")?.contains(#""health":"true""#) == true
      }
      #expect(isHealthy, "\(process.errors)\(process.output)")
      let metrics = Loopback.get(port: client, path: "/metrics")
      #expect(metrics?.contains(/etcd_server_quota_backend_bytes 8(\.|)589934592/) == true)

      let lines = process.output.split(separator: "\n").filter { $0.contains(" warning ") }
      #expect(lines.count == 1, "\(lines)")
      for name in [
        "--snapshot-catchup-entries", "--debug", "--log-output:", "--enable-v2", "--socket-reuse-address",
        "\"name\"", "'---'", "--watch-progress-notify-interval=10000000ns",
      ] { #expect(lines.first?.contains(name) == true, "\(name): \(lines)") }

      // Null is no folder, in whatever spelling.
      let names = { (try? FileManager.default.contentsOfDirectory(atPath: folder.path)) ?? [] }
      #expect(FileManager.default.fileExists(atPath: "\(folder.path)/m.martlet/wal"), "\(names())")
      #expect(!names().contains("home") && !names().contains("Null"))
      #expect(process.errors.isEmpty)
      #expect(try String(contentsOfFile: log, encoding: .utf8).contains("ready to serve client requests"))
      let isAside = waitUntil(seconds: 5) { names().contains { $0.contains(/^m-20[-0-9T.]+\.log\.gz$/) } }
      #expect(isAside, "\(names())")
    }

    @Test("Variables of flags under both names count, and those of no flag are named")
    func variables() throws {
      let outcome = try Peers.martlet!.run(
        ["store"],
        environment: ["ETCD_QUOTA_BACKEND_BYTES": "8_589_934_592", "ETCD_EXPERIMENTAL_MAX_LEARNERS": "0"])
      #expect(outcome.status == 2 && outcome.errors.contains("--max-learners must be 1 to 64"), "\(outcome.errors)")
      let folder = TestFolder()
      let taken = folder.path + "/member/wal"
      try FileManager.default.createDirectory(atPath: taken, withIntermediateDirectories: true)
      let warned = try Peers.martlet!.run(
        ["store"], environment: ["ETCD_DATA_DIR": folder.path, "ETCD_INTIAL_CLUSTER": "x", "ETCD_ENABLE_V2": "1"])
      #expect(warned.errors.contains("ETCD_INTIAL_CLUSTER: no flag has this name"), "\(warned.errors)")
      #expect(warned.errors.contains("--enable-v2: the v2 API is not served"))
    }

    /// What can't be meant is said in a sentence.
    @Test(arguments: [
      (["--listen-client-urls=http://[::]:2379"], "--advertise-client-urls must name addresses"),
      (["--listen-client-urls=http://::1:2379"], "needs brackets around an IPv6 address"),
      (["--max-txn-ops=0x10_0001"], "--max-txn-ops must be 1 to 1048576"),
      (["--enable-log-rotation"], "--enable-log-rotation needs one file"),
      (["--log-outputs=/nowhere/m.log", "--data-dir=/nowhere"], "cannot write the log to /nowhere/m.log"),
      (["--auto-compaction-retention", "often"], "must be a duration"),
      (["--auto-compaction-mode", "sometimes"], "'periodic' or 'revision'"),
      (
        ["--auto-compaction-mode=revision", "--auto-compaction-retention=1h"], "number of revisions"
      ),
      (["--watch-progress-notify-interval", "often"], "must be a duration"),
      (["--max-learners", "0"], "1 to 64"), (["--listen-metrics-urls", "x"], "http://"),
      (["--config-file", "/nowhere/store.yaml"], "/nowhere/store.yaml"),
    ])
    func mistakes(arguments: [String], expected: String) throws {
      let outcome = try Peers.martlet!.run(["store"] + arguments, seconds: 10)
      #expect([1, 2].contains(outcome.status))
      #expect(outcome.errors.contains(expected), "\(outcome.errors)")
      #expect(outcome.errors.split(separator: "\n").count == 1)
    }

    @Test(arguments: [
      ("- a\n- b\n", "a mapping"), ("name: [", "is not YAML"), ("name: {a: b}\n", "a value"),
      ("discovery-password: sesame: x\n", "YAML: line 1, column 27: mapping values are not allowed in this context\n"),
      ("no-such-flag: 1\n", "no-such-flag"), ("proxy: readonly\n", "--proxy does not apply"),
      ("strict-reconfig-check: no\nmax-learners: 0\n", "--max-learners must be"),
      (
        "client-transport-security: {allowed-hostname: a.example}\n",
        "--client-cert-allowed-hostname need client certificates"
      ),
    ])
    func mistakesInTheFile(text: String, expected: String) throws {
      let folder = TestFolder()
      let file = "\(folder.path)/store.yaml"
      try text.write(toFile: file, atomically: false, encoding: .utf8)
      let outcome = try Peers.martlet!.run(["store", "--config-file=\(file)"], seconds: 10)
      #expect(outcome.status == 2)
      #expect(outcome.errors.contains(expected), "\(outcome.errors)")
    }

    /// etcdctl's lock and elect do all of their work in the client; they find here what they need.
    @Test func locksAndElections() throws {
      let cluster = try StoreCluster()
      let first = try Peers.etcdctl!.start(
        ["--endpoints", cluster.endpoints, "lock", "mutex"], environment: ["ETCDCTL_API": "3"])
      #expect(waitUntil(seconds: 5) { first.output.hasPrefix("mutex/") })
      let second = try Peers.etcdctl!.start(
        ["--endpoints", cluster.endpoints, "lock", "mutex", "echo", "mine"],
        environment: ["ETCDCTL_API": "3"])
      usleep(300_000)
      #expect(second.output.isEmpty, "one at a time")
      first.signal(SIGINT)
      #expect(second.waitUntilExit(seconds: 5) && second.output == "mine\n", "\(second.errors)")
      first.kill()

      let leader = try Peers.etcdctl!.start(
        ["--endpoints", cluster.endpoints, "elect", "office", "one"],
        environment: ["ETCDCTL_API": "3"])
      #expect(waitUntil(seconds: 5) { leader.output.hasSuffix("one\n") })
      let observer = try Peers.etcdctl!.start(
        ["--endpoints", cluster.endpoints, "elect", "-l", "office"],
        environment: ["ETCDCTL_API": "3"])
      #expect(waitUntil(seconds: 5) { observer.output.hasSuffix("one\n") }, "\(observer.errors)")
      observer.kill()
      leader.signal(SIGINT)
      #expect(leader.waitUntilExit(seconds: 5))
    }

    private func ctl(_ endpoint: String, _ arguments: [String]) throws -> String {
      let outcome = try Peers.etcdctl!.run(
        ["--endpoints", endpoint, "--command-timeout", "3s", "--dial-timeout", "1s"] + arguments)
      return outcome.output + outcome.errors
    }
  }
}
