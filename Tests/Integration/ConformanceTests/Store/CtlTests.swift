import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

extension StoreConformance {
  /// `martlet ctl` prints what etcdctl 3.5 prints.
  @Suite(.serialized, .needs("etcd", "etcdctl", "openssl")) struct CtlCommands {
    @Test(
      "The transcripts that etcd and etcdctl made hold for our store and client, too",
      arguments: GoldenRunner().files.enumerated().filter { $0.offset % 2 == 0 }.map(\.element))
    func transcripts(file: String) throws {
      // With the one behind it, at a time: both wait most of the time.
      let files = GoldenRunner().files
      let next = files.drop { $0 != file }.dropFirst().first
      _ = try atOnce({ try transcript(file) }, { if let next { try transcript(next) } })
    }

    private func transcript(_ file: String) throws {
      let cluster = try StoreCluster(.martlet, members: 3)
      let session = EtcdctlSession(
        try #require(Peers.martlet), prefix: ["ctl"], endpoints: cluster.endpoints)
      try GoldenRunner(mayRewrite: false).run(file, session.perform)
    }

    @Test(
      "They hold for our client with a real etcd", .needs("etcd"),
      arguments: ["txn.txt", "watch.txt"])
    func againstEtcd(file: String) throws {
      let cluster = try StoreCluster(.etcd)
      let session = EtcdctlSession(
        try #require(Peers.martlet), prefix: ["ctl"], endpoints: cluster.endpoints)
      try GoldenRunner(mayRewrite: false).run(file, session.perform)
    }

    /// Two clusters of ours, driven by the same commands, one by etcdctl and one by our client.
    @Test("Side by side with etcdctl, in every format", .needs("etcdctl"))
    func sideByCtlSide() throws {
      let (first, second) = try atOnce({ try StoreCluster(.martlet) }, { try StoreCluster(.martlet) })
      let theirs = CtlSide(Peers.etcdctl!, [], first)
      let ours = CtlSide(Peers.martlet!, ["ctl"], second)
      for line in Self.commands.split(separator: "\n") where !line.isEmpty {
        let command = GoldenCommand(text: String(line))
        let (expected, actual) = try atOnce({ try theirs.run(command) }, { try ours.run(command) })
        #expect(actual == expected, "\(line)")
      }
      // What is in bytes, or full of ids, from one cluster.
      for line in Self.reads.split(separator: "\n") {
        let command = GoldenCommand(text: String(line))
        var printed = ""
        // The leases' checkpoints raise the Raft index every few seconds, at times between the two calls.
        let agree = try (0..<3).contains { _ in
          let (expected, actual) = try atOnce(
            { try CtlSide(theirs.program, [], ours.cluster).outcome(command) }, { try ours.outcome(command) })
          printed = "etcdctl: \(expected), ours: \(actual)"
          return actual.output == expected.output && actual.status == expected.status
        }
        #expect(agree, "\(line): \(printed)")
      }
    }

    @Test("Keys and values of any bytes reach the store unchanged; other arguments must be text")
    func anyBytes() throws {
      let cluster = try StoreCluster(.martlet)
      let outcome = try Program(path: "/bin/sh").run(
        [
          "-c",
          #"""
          bytes() { printf -- "$1\377\200"; }
          "$0" ctl put "$(bytes a)" "$(bytes 1)"
          "$0" ctl put "$(bytes b)" -- "$(bytes -2)"
          printf '\n%s\n\n\n' "put $(bytes c) \"3\\xff\"" | "$0" ctl txn
          "$0" ctl role add r
          "$0" ctl role grant-permission r read "$(bytes d)"
          "$0" ctl get "$(bytes a)" "$(bytes d)" -w json
          "$0" ctl role get r -w json
          "$0" ctl user add "$(bytes e)" --no-password
          """#, Peers.martlet!.path,
        ], environment: ["ETCDCTL_ENDPOINTS": cluster.endpoints])
      for (name, bytes) in [
        ("a key", Array("a".utf8) + [0xFF, 0x80]), ("its value", Array("1".utf8) + [0xFF, 0x80]),
        ("a value behind --", Array("-2".utf8) + [0xFF, 0x80]),
        ("a transaction's key", Array("c".utf8) + [0xFF, 0x80]),
        ("its value", Array("3".utf8) + [0xFF]), ("a permission's key", Array("d".utf8) + [0xFF, 0x80]),
      ] { #expect(outcome.output.contains("\"\(Data(bytes).base64EncodedString())\""), "\(name): \(outcome)") }
      #expect(outcome.errors.contains(#""e\xff\x80" is not UTF-8"#) && outcome.status == 128, "\(outcome)")
      // Zero is no bound of its own.
      let patient = try Peers.martlet!.run(["ctl", "--endpoints", cluster.endpoints, "--dial-timeout=0s", "get", "x"])
      #expect(patient.status == 0, "\(patient.errors)")
    }

    @Test("Our locks and etcdctl's exclude each other, and a signal frees them", .needs("etcdctl"))
    func locks() throws {
      let cluster = try StoreCluster(.martlet)
      let environment = ["ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": cluster.endpoints]
      let ours = try Peers.martlet!.start(["ctl", "lock", "l"], environment: environment)
      #expect(waitUntil(seconds: 10) { ours.output.hasPrefix("l/") })
      func hasEntered(_ count: Int) throws -> Bool {
        try waitUntil(seconds: 10) {
          let keys = try Etcdctl(endpoints: cluster.endpoints)(["get", "l/", "--prefix", "--keys-only"])
          return keys.split(separator: "\n").count == count
        }
      }
      let theirs = try Peers.etcdctl!.start(["lock", "l"], environment: environment)
      // Whoever enters first gets the lock first.
      #expect(try hasEntered(2))
      let mine = try Peers.martlet!.start(
        ["ctl", "lock", "l", "--", "sh", "-c", "echo $ETCD_LOCK_KEY; exit 3"],
        environment: environment)
      #expect(try hasEntered(3) && theirs.output.isEmpty && mine.output.isEmpty, "both wait")
      ours.signal(SIGTERM)
      #expect(ours.waitUntilExit(seconds: 10) && ours.status == 0)
      #expect(waitUntil(seconds: 10) { theirs.output.hasPrefix("l/") })
      #expect(mine.output.isEmpty)
      theirs.signal(SIGINT)
      #expect(mine.waitUntilExit(seconds: 10) && mine.status == 3, "the command's own status")
      #expect(mine.output.hasPrefix("l/"))
    }

    @Test("A lock's command shares the terminal's process group, and its background jobs don't keep the lock")
    func lockedCommand() throws {
      let cluster = try StoreCluster(.martlet)
      let locker = try Peers.martlet!.start([
        "ctl", "--endpoints", cluster.endpoints, "lock", "l", "--", "sh", "-c",
        "sleep 100 & cut -d' ' -f5 /proc/$!/stat",
      ])
      defer { kill(-locker.processID, SIGKILL) }
      #expect(locker.waitUntilExit(seconds: 10) && locker.status == 0, "\(locker.errors)")
      #expect(locker.output == "\(locker.processID)\n")
    }

    @Test("An election goes from etcdctl's candidate to ours, and the observer sees both", .needs("etcdctl"))
    func elections() throws {
      let cluster = try StoreCluster(.martlet)
      let environment = ["ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": cluster.endpoints]
      let theirs = try Peers.etcdctl!.start(["elect", "e", "first"], environment: environment)
      #expect(waitUntil(seconds: 10) { theirs.output.hasSuffix("first\n") })
      let observer = try Peers.martlet!.start(["ctl", "elect", "-l", "e"], environment: environment)
      #expect(waitUntil(seconds: 10) { observer.output.hasSuffix("first\n") })
      let ours = try Peers.martlet!.start(["ctl", "elect", "e", "second"], environment: environment)
      let entered = try waitUntil(seconds: 10) {
        try Etcdctl(endpoints: cluster.endpoints)(["get", "e/", "--prefix"]).contains("second")
      }
      #expect(entered && ours.output.isEmpty, "it waits")
      theirs.signal(SIGINT)
      #expect(waitUntil(seconds: 10) { ours.output.hasSuffix("second\n") })
      #expect(waitUntil(seconds: 10) { observer.output.hasSuffix("second\n") })
      ours.signal(SIGTERM)
      observer.signal(SIGTERM)
      #expect(ours.waitUntilExit(seconds: 10) && ours.status == 0)
      #expect(observer.waitUntilExit(seconds: 10) && observer.status == 0)
    }

    @Test(
      "etcdctl's commands print on ours what they print on a real etcd, in every format, and end with the same status",
      .needs("etcd"),
      arguments: [Peers.etcdctl, Peers.debianEtcdctl].compactMap { $0?.path })
    func onBoth(path: String) throws {
      if Peers.debianEtcdctl == nil { reportSkip(of: "The run with etcdctl 3.4", because: "needs etcdctl-3.4") }
      let etcdctl = Program(path: path)
      let (first, second) = try atOnce({ try StoreCluster(.etcd) }, { try StoreCluster(.martlet) })
      let etcd = CtlSide(etcdctl, [], first)
      let ours = CtlSide(etcdctl, [], second)
      // Versions, sizes and hashes are each store's own.
      let own = ["endpoint status", "endpoint hashkv"]
      for line in Self.commands.split(separator: "\n") where !own.contains(where: line.hasPrefix) {
        let command = GoldenCommand(text: String(line))
        let (expected, actual) = try atOnce({ try etcd.run(command) }, { try ours.run(command) })
        #expect(actual == expected, "\(line)")
      }
    }
  }
}
