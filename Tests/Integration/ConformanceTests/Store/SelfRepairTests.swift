import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// Members whose files are damaged, and no operator.
  @Suite(.serialized, .needs("etcdctl"))
  struct SelfRepair {
    private func filled(members: Int, flags: [String] = []) throws -> StoreCluster {
      let cluster = try StoreCluster(members: members, flags: flags)
      for index in 0..<20 { try ctl(cluster)(["put", "key-\(index)", String(repeating: "v", count: 200)]) }
      try #require(waitUntil(seconds: 20) { exists("members", in: cluster) })
      return cluster
    }

    private func ctl(_ cluster: StoreCluster) -> Etcdctl { Etcdctl(endpoints: cluster.members[0].endpoint) }

    private func exists(_ path: String, in cluster: StoreCluster) -> Bool {
      FileManager.default.fileExists(atPath: "\(cluster.dataDirectory(of: 0))/\(path)")
    }

    private func metrics(_ cluster: StoreCluster) -> String {
      Loopback.get(port: cluster.members[0].clientPort, path: "/metrics") ?? ""
    }

    /// Overwrites some bytes of the first file in one of the first member's folders.
    @discardableResult
    private func damage(_ folder: String, at offset: UInt64, in cluster: StoreCluster) throws -> String {
      let path = "\(cluster.dataDirectory(of: 0))/\(folder)"
      let name = try #require(try FileManager.default.contentsOfDirectory(atPath: path).min())
      let file = try #require(FileHandle(forUpdatingAtPath: "\(path)/\(name)"))
      try file.seek(toOffset: offset)
      try file.write(contentsOf: Data(repeating: 0xff, count: 32))
      try file.synchronize()
      try file.close()
      return name
    }

    private func expectAllKeys(_ cluster: StoreCluster) throws {
      try cluster.waitUntilHealthy(seconds: 40)
      #expect(try ctl(cluster)(["get", "key-", "--prefix", "--keys-only"]).split(separator: "\n").count == 20)
    }

    @Test("A member gets its data back under its own id, three times a day; then its error has a command that works")
    func fromPeers() throws {
      let cluster = try filled(members: 3)
      let members = try ctl(cluster)(["member", "list"])
      for (number, (folder, offset)) in [("wal", 1_024 as UInt64), ("wal", 0), ("snap", 80)].enumerated() {
        cluster.kill(0)
        let name = try damage(folder, at: offset, in: cluster)
        try cluster.start(0)
        try expectAllKeys(cluster)
        #expect(waitUntil(seconds: 20) { !exists("repairing", in: cluster) })
        #expect(
          exists(folder == "wal" ? "wal/damaged-\(number)/\(name)" : "damaged-\(number)/snap/\(name)", in: cluster))
        #expect(metrics(cluster).contains("\nmartlet_repairs_total \(number + 1)\n"))
        #expect(try ctl(cluster)(["member", "list"]) == members)
      }
      cluster.kill(0)
      try damage("snap", at: 80, in: cluster)
      for (flags, reason) in [(["--auto-repair=false"], "--auto-repair is off"), ([], "replace the disk")] {
        try cluster.start(0, flags: flags)
        #expect(waitUntil(seconds: 20) { cluster.members[0].process?.isRunning == false })
        #expect(cluster.log(of: 0).contains(reason) && !exists("damaged-3", in: cluster), "\(cluster.log(of: 0))")
      }
      let command = try #require(cluster.log(of: 0).firstMatch(of: /while a majority runs: (.*)/)).1
      try Etcdctl(endpoints: cluster.members[1].endpoint)(["put", "meanwhile", "1"])
      let outcome = try Program(path: "/bin/sh").run(["-c", String(command)], seconds: 30)
      #expect(outcome.status == 0, "\(outcome)")
      try cluster.start(0)
      try expectAllKeys(cluster)
    }

    @Test("Nothing changes until a sound majority is back") func withoutMajority() throws {
      let cluster = try filled(members: 3)
      for index in [0, 1] { cluster.kill(index) }
      try damage("wal", at: 1_024, in: cluster)
      try cluster.start(0)
      #expect(waitUntil(seconds: 20) { cluster.log(of: 0).contains("asking its peers") })
      #expect(!waitUntil(seconds: 3) { exists("damaged-0", in: cluster) || exists("repairs", in: cluster) })
      try cluster.start(1)
      try expectAllKeys(cluster)
    }

    /// Flips a bit of the last value in the first member's log.
    private func damageTail(in cluster: StoreCluster) throws {
      let file = URL(filePath: "\(cluster.dataDirectory(of: 0))/wal/0000000000000001.wal")
      var bytes = try Data(contentsOf: file)
      bytes[try #require(bytes.range(of: Data("vvvv".utf8), options: .backwards)).lowerBound] ^= 1
      try bytes.write(to: file)
    }

    private func expectExit(_ cluster: StoreCluster, saying words: String) {
      #expect(waitUntil(seconds: 20) { cluster.members[0].process?.isRunning == false })
      #expect(cluster.log(of: 0).contains(words), "\(cluster.log(of: 0))")
    }

    @Test("A lone member refuses a damaged tail after a stop, and drops one after a power loss, keeping the bytes")
    func loneTail() throws {
      let cluster = try filled(members: 1)
      let mark = URL(filePath: "\(cluster.dataDirectory(of: 0))/wal/high-water-mark")
      let markAtPowerLoss = try Data(contentsOf: mark)
      try ctl(cluster)(["put", "last", "vvvv"])
      cluster.stop(0)
      try damageTail(in: cluster)
      #expect(try Peers.martlet!.run(["util", "verify", "--data-dir", cluster.dataDirectory(of: 0)]).status == 1)
      try cluster.start(0)
      expectExit(cluster, saying: "util salvage --data-dir")
      try markAtPowerLoss.write(to: mark)
      try cluster.start(0)
      try expectAllKeys(cluster)
      #expect(cluster.log(of: 0).contains("acknowledged writes are lost") && exists("wal/dropped-tail-1", in: cluster))
      #expect(try !ctl(cluster)(["get", "last", "-w", "fields"]).contains("\"Revision\" : 21\n"), "22 would be reused")
    }

    @Test("After a salvage, a lone member uses no revision again") func salvagedRevisions() throws {
      let cluster = try filled(members: 1)
      try ctl(cluster)(["put", "last", "vvvv"])
      cluster.stop(0)
      try damageTail(in: cluster)
      try Peers.martlet!.setUp(["util", "salvage", "--data-dir", cluster.dataDirectory(of: 0)])
      var revisions: Set<Int> = []
      for _ in 0..<2 {
        try cluster.start(0)
        try expectAllKeys(cluster)
        let fields = try ctl(cluster)(["get", "last", "-w", "fields"])
        revisions.insert(try #require(fields.firstMatch(of: /"Revision" : (\d+)/).flatMap { Int($0.1) }))
        let watch = try Peers.martlet!.run(["ctl", "--endpoints", cluster.endpoints, "watch", "last", "--rev=23"])
        #expect(watch.errors.contains("has been compacted"), "\(watch)")
        cluster.stop(0)
      }
      #expect(revisions.count == 1, "only the first start bumps")
    }

    @Test("A lone member starts without its founding snapshot") func foundingSnapshot() throws {
      let cluster = try filled(members: 1)
      cluster.stop(0)
      try damage("snap", at: 80, in: cluster)
      try cluster.start(0)
      try expectAllKeys(cluster)
    }

    @Test("With two members, the printed remedy works") func twoMembers() throws {
      let cluster = try filled(members: 2)
      for index in [0, 1] { cluster.stop(index) }
      try damageTail(in: cluster)
      try cluster.start(0, flags: ["--auto-repair=false"])
      expectExit(cluster, saying: "--force-new-cluster")
      let command = try #require(cluster.log(of: 0).firstMatch(of: /this one with: (.*)/)).1
      try cluster.start(1, flags: ["--force-new-cluster"])
      #expect(
        waitUntil(seconds: 20) {
          Loopback.get(port: cluster.members[1].clientPort, path: "/health")?.contains("true") == true
        })
      let outcome = try Program(path: "/bin/sh").run(["-c", String(command)], seconds: 30)
      #expect(outcome.status == 0, "\(outcome)")
      try cluster.start(0)
      try expectAllKeys(cluster)
    }

    @Test("A member refuses a copy of another member's data directory") func copiedDirectory() throws {
      let cluster = try filled(members: 2)
      for index in [0, 1] { cluster.kill(index) }
      try FileManager.default.removeItem(atPath: cluster.dataDirectory(of: 0))
      try FileManager.default.copyItem(atPath: cluster.dataDirectory(of: 1), toPath: cluster.dataDirectory(of: 0))
      try cluster.start(0)
      expectExit(cluster, saying: "A copy of another member's directory")
    }

    @Test("The scrub saves a lone member from damage that would stop its next start", arguments: ["wal", "snap"])
    func scrub(folder: String) throws {
      let cluster = try filled(members: 1, flags: ["--scrub-interval=1s"])
      let name = try damage(folder, at: 160, in: cluster)
      let isReplaced = waitUntil(seconds: 30) {
        let snapshots =
          (try? FileManager.default.contentsOfDirectory(atPath: "\(cluster.dataDirectory(of: 0))/snap")) ?? []
        return snapshots.count { $0.hasSuffix(".snapshot") } == 2 && !exists("wal/\(name)", in: cluster)
      }
      #expect(isReplaced && exists((folder == "wal" ? "wal/" : "") + "damaged-0/\(name)", in: cluster))
      #expect(metrics(cluster).contains("\nmartlet_damaged_files_total 1\n"))
      cluster.kill(0)
      try cluster.start(0)
      try expectAllKeys(cluster)
    }

    @Test("A member that reads a damaged value file restarts itself") func valueFile() throws {
      let cluster = try StoreCluster(flags: ["--memory-budget-bytes=\(128 << 20)"])
      let value = String(repeating: "v", count: 1 << 20)
      let arguments = ["ctl", "--endpoints", cluster.endpoints]
      for key in 0..<48 {
        try #require(try Peers.martlet!.run(arguments + ["put", "key-\(key)"], input: value).status == 0)
      }
      try damage("values", at: 0, in: cluster)
      #expect(try Peers.martlet!.run(arguments + ["endpoint", "hashkv"]).status != 0)
      #expect(
        waitUntil(seconds: 60) { metrics(cluster).contains("\nmartlet_repairs_total 1\n") }, "\(cluster.log(of: 0))")
      try cluster.waitUntilHealthy()
      #expect(try Peers.martlet!.run(arguments + ["endpoint", "hashkv", "--command-timeout=30s"]).status == 0)
      #expect(cluster.stop(0) == 0)
    }
  }
}
