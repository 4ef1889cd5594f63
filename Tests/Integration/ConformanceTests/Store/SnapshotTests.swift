import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

extension StoreConformance {
  /// A backup with etcdctl, looked at and restored with our tool.
  @Suite(.serialized, .needs("etcdctl"))
  struct Snapshots {
    @Test func savedAndRestoredToThreeMembers() throws {
      let folder = TestFolder()
      let file = "\(folder.path)/backup.snap"
      let old = try StoreCluster(members: 1)
      let value = String(repeating: "v", count: 50_000)
      for index in 0..<20 { _ = try ctl(old.endpoints, ["put", "k\(index)"], value) }
      _ = try ctl(old.endpoints, ["put", "k0", "new"])
      _ = try ctl(old.endpoints, ["del", "k1"])
      #expect(
        try ctl(old.endpoints, ["snapshot", "save", file]).contains("Snapshot saved at \(file)"))

      let status = try util(["status", file, "-w", "json"])
      #expect(status.status == 0, "\(status.errors)")
      struct Facts: Decodable {
        var hash: UInt32
        var revision: Int
        var totalKey: Int
        var totalSize: Int
      }
      let facts = try JSONDecoder().decode(Facts.self, from: Data(status.output.utf8))
      #expect(facts.revision == 23)
      #expect(facts.totalKey == 26, "22 records, and 4 entries of other buckets")
      #expect(try util(["status", file, "-w", "table"]).output.contains("| TOTAL KEYS |"))

      // Three new members, each from the same file.
      let begun = Int(Date().timeIntervalSince1970 * 1_000_000)
      let ports = try (0..<3).map { _ in (try Loopback.freePort(), try Loopback.freePort()) }
      let cluster = ports.enumerated().map { "m\($0.offset)=http://127.0.0.1:\($0.element.1)" }
        .joined(separator: ",")
      var members: [RunningProgram] = []
      defer { for member in members { member.kill() } }
      for (index, (client, peer)) in ports.enumerated() {
        let identity = [
          "--name", "m\(index)", "--data-dir", "\(folder.path)/m\(index)",
          "--initial-cluster", cluster, "--initial-advertise-peer-urls",
          "http://127.0.0.1:\(peer)",
        ]
        let restored = try util(["restore", file] + identity)
        #expect(restored.status == 0, "\(restored.errors)")
        #expect(restored.output.contains("at revision 23 of the backup; the members raise"), "\(restored.output)")
        #expect(try util(["restore", file] + identity).status == 1, "never over other data")
        members.append(
          try Peers.martlet!.start(
            ["store"] + identity + [
              "--listen-client-urls", "http://127.0.0.1:\(client)",
              "--listen-peer-urls", "http://127.0.0.1:\(peer)", "--log-level", "warn",
            ]))
      }
      var revisions: Set<Int> = []
      for (client, _) in ports {
        let isHealthy = waitUntil(seconds: 15) {
          Loopback.get(port: client, path: "/health")?.contains(#""health":"true""#) == true
        }
        #expect(isHealthy)
        let endpoint = "127.0.0.1:\(client)"
        #expect(try ctl(endpoint, ["get", "k0", "--print-value-only"]) == "new\n")
        let keys = try ctl(endpoint, ["get", "k", "--prefix", "--keys-only"])
        #expect(keys.split(separator: "\n").count == 19)
        let fields = try ctl(endpoint, ["get", "k0", "-w", "fields"])
        revisions.insert(try #require(fields.firstMatch(of: /"Revision" : (\d+)/).flatMap { Int($0.1) }))
        // A client of the lost cluster is told to begin anew.
        #expect(
          try ctl(endpoint, ["watch", "k0", "--rev=20"]).contains(
            "required revision has been compacted"))
      }
      // The members agree on a revision that no earlier restore of this file has had.
      #expect(revisions.count == 1 && revisions.allSatisfy { $0 > begun }, "\(revisions)")
      #expect(try ctl("127.0.0.1:\(ports[0].0)", ["put", "k0", "newer"]) == "OK\n")

      // Whoever joins gets what the cluster began with. It got the log alone, and was empty.
      let (client, peer) = (try Loopback.freePort(), try Loopback.freePort())
      let added = try ctl(
        "127.0.0.1:\(ports[0].0)", ["member", "add", "m3", "--peer-urls=http://127.0.0.1:\(peer)"])
      #expect(added.contains("added to cluster"))
      members.append(
        try Peers.martlet!.start([
          "store", "--name", "m3", "--data-dir", "\(folder.path)/m3", "--initial-cluster-state", "existing",
          "--initial-cluster", "\(cluster),m3=http://127.0.0.1:\(peer)",
          "--initial-advertise-peer-urls", "http://127.0.0.1:\(peer)", "--listen-peer-urls", "http://127.0.0.1:\(peer)",
          "--listen-client-urls", "http://127.0.0.1:\(client)", "--log-level", "warn",
        ]))
      let hasAll = waitUntil(seconds: 20) {
        (try? ctl("127.0.0.1:\(client)", ["get", "k", "--prefix", "--keys-only"]))?.split(separator: "\n").count == 19
      }
      #expect(hasAll, "\(members[3].errors)")
      #expect(try ctl("127.0.0.1:\(client)", ["get", "k0", "--print-value-only"]) == "newer\n")
    }

    /// Scripts for etcdctl and etcdutl: flags before the command's name, switches with values, and what etcdctl 3.5
    /// still does with files.
    @Test func asScriptsCallIt() throws {
      let folder = TestFolder()
      let file = "\(folder.path)/backup.snap"
      let cluster = try StoreCluster()
      _ = try ctl(cluster.endpoints, ["put", "a", "b"])
      _ = try ctl(cluster.endpoints, ["snapshot", "save", file])
      for format in ["simple", "fields", "table", "json"] {
        let arguments = ["--write-out=\(format)", "snapshot", "status", file]
        let expected = try Peers.etcdctl!.run(arguments, environment: ["ETCDCTL_API": "3"])
        #expect(expected.status == 0)
        // From 3.6 on, etcd's JSON has the storage version too.
        let output = expected.output.replacing("}", with: #","version":""}"#)
        for program in ["ctl", "util"] {
          #expect(try Peers.martlet!.run([program] + arguments).output == output, "\(program) \(format)")
        }
      }
      // As a copy of a member's own file is.
      let copy = "\(folder.path)/db"
      let bytes = try #require(FileManager.default.contents(atPath: file))
      try bytes.dropLast(32).write(to: URL(fileURLWithPath: copy))
      #expect(try util(["status", copy]).output == util(["status", file]).output)
      for program in ["ctl", "util"] {
        let data = "\(folder.path)/\(program)"
        // What a disk of its own has, once it is formatted.
        try FileManager.default.createDirectory(atPath: "\(data)/lost+found", withIntermediateDirectories: true)
        let outcome = try Peers.martlet!.run([
          program, "--data-dir", data, "snapshot", "restore", file, "--skip-hash-check=false",
          "--bump-revision=0", "--mark-compacted=false", "--wal-dir=",
        ])
        #expect(outcome.status == 0 && outcome.output == "restored \(data) at revision 2\n", "\(outcome.errors)")
        #expect(outcome.errors.contains("restoring snapshot") && outcome.errors.contains("restored snapshot"))
      }
      // Then the member's unit starts as it always has, with flags that the restore hasn't heard of.
      let (client, peer) = (try Loopback.freePort(), "http://127.0.0.1:\(try Loopback.freePort())")
      let member = try Peers.martlet!.start([
        "store", "--name", "m1", "--data-dir", "\(folder.path)/util", "--initial-cluster", "m1=\(peer)",
        "--initial-advertise-peer-urls", peer, "--listen-peer-urls", peer, "--initial-cluster-token", "prod",
        "--listen-client-urls", "http://127.0.0.1:\(client)", "--log-level", "warn",
      ])
      defer { member.kill() }
      #expect(
        waitUntil(seconds: 20) { (try? ctl("127.0.0.1:\(client)", ["get", "a"])) == "a\nb\n" }, "\(member.errors)")
    }

    @Test func aNameOfOneLetter() throws {
      let (folder, cluster) = (TestFolder(), try StoreCluster())
      defer { withExtendedLifetime((folder, cluster)) {} }
      let outcome = try Program(path: "/usr/bin/env").run(
        ["-C", folder.path, Peers.martlet!.path, "ctl", "--endpoints", cluster.endpoints, "snapshot", "save", "s"])
      #expect(outcome.status == 0 && outcome.output == "Snapshot saved at s\n", "\(outcome.errors)")
    }

    /// A changed byte is noticed before anything is made of the file.
    @Test func aDamagedSnapshot() throws {
      let folder = TestFolder()
      let file = "\(folder.path)/backup.snap"
      let cluster = try StoreCluster()
      _ = try ctl(cluster.endpoints, ["put", "a", "b"])
      _ = try ctl(cluster.endpoints, ["snapshot", "save", file])
      var bytes = try #require(FileManager.default.contents(atPath: file))
      bytes[200] ^= 1
      try bytes.write(to: URL(fileURLWithPath: file))
      for arguments in [
        ["status", file], ["restore", file, "--data-dir", "\(folder.path)/data"],
        ["status", "\(folder.path)/nothing"], ["restore", "/dev/null"],
      ] {
        let outcome = try util(arguments)
        #expect(outcome.status == 1, "\(arguments)")
        #expect(outcome.errors.hasPrefix("martlet: "), "\(outcome.errors)")
      }
      #expect(!FileManager.default.fileExists(atPath: "\(folder.path)/data/snap"))
      let left = try FileManager.default.contentsOfDirectory(atPath: folder.path)
      #expect(left == ["backup.snap"], "\(left)")
    }

    private func util(_ arguments: [String]) throws -> Program.Outcome {
      try Peers.martlet!.run(["util", "snapshot"] + arguments)
    }

    private func ctl(
      _ endpoints: String, _ arguments: [String], _ input: String = ""
    ) throws -> String {
      let outcome = try Peers.etcdctl!.run(
        arguments, input: input,
        environment: ["ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": endpoints], seconds: 10)
      return outcome.output + outcome.errors
    }
  }
}
