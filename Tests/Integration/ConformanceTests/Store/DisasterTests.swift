import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// What an operator does when machines or folders are lost.
  @Suite(.serialized, .needs("etcdctl"))
  struct Disasters {
    /// It came back with its old id and without its votes and entries: with another one it could elect a leader that lacked
    /// what was acknowledged.
    @Test("A member whose disk was replaced doesn't found its cluster once more")
    func emptyDisk() throws {
      let cluster = try StoreCluster(members: 3)
      let all = Etcdctl(endpoints: cluster.endpoints)
      // Until it has told its name it may never have run, for all that the others know.
      let isKnown = try waitUntil(seconds: 20, every: 0.2) {
        try all(["member", "list"]).split(separator: "\n").count { $0.contains(", started, m") } == 3
      }
      #expect(isKnown)
      cluster.kill(1)
      try FileManager.default.removeItem(atPath: cluster.dataDirectory(of: 1))
      try cluster.start(1)
      let process = try #require(cluster.members[1].process)
      #expect(process.waitUntilExit(seconds: 20))
      #expect(
        process.status == 1 && cluster.log(of: 1).contains("has already been bootstrapped"), "\(cluster.log(of: 1))")
    }

    /// It applied the others' log to the backup, and answered linearizable reads from the result.
    @Test("A member that alone is restored from a backup stops before it takes an entry, and the others go on")
    func restoredBesideRunningOnes() throws {
      let cluster = try StoreCluster(members: 3)
      let running = Etcdctl(endpoints: cluster.members[0].endpoint)
      let (data, backup) = (cluster.dataDirectory(of: 1), cluster.dataDirectory(of: 1) + ".backup")
      try running(["put", "a", "1"])
      try running(["snapshot", "save", backup])
      cluster.stop(1)
      try FileManager.default.removeItem(atPath: data)
      let flags = cluster.arguments(of: 1)
      let identity = zip(flags, flags.dropFirst()).filter { flag, _ in
        flag.hasPrefix("--initial-") || ["--name", "--data-dir"].contains(flag)
      }
      try Peers.martlet!.setUp(["util", "snapshot", "restore", backup] + identity.flatMap { [$0, $1] })
      try cluster.start(1)
      let process = try #require(cluster.members[1].process)
      #expect(process.waitUntilExit(seconds: 20))
      #expect(process.status == 1 && process.errors.contains("began with another state"), "\(process.errors)")
      let entries = try Peers.martlet!.run(["util", "dump-log", "--data-dir", data])
      #expect(entries.status == 0 && !entries.output.contains("put"), "\(entries.output)\(entries.errors)")
      try running(["put", "a", "2"])
    }

    /// It stayed behind until there was another leader, and nobody said a word.
    @Test("A member with an older copy of its disk gets what it has lost, and the leader says so")
    func olderDisk() throws {
      let cluster = try StoreCluster(members: 3)
      let all = Etcdctl(endpoints: cluster.endpoints)
      let follower = (try cluster.leader() + 1) % 3
      let data = cluster.dataDirectory(of: follower)
      cluster.stop(follower)
      try FileManager.default.copyItem(atPath: data, toPath: data + ".copy")
      try cluster.start(follower)
      try cluster.waitUntilHealthy()
      for index in 0..<20 { try all(["put", "k\(index)", "v"]) }
      func revision() -> Int? { try? cluster.metric("etcd_debugging_mvcc_current_revision", of: follower) }
      #expect(waitUntil(seconds: 20) { revision() == 21 })
      cluster.stop(follower)
      try FileManager.default.removeItem(atPath: data)
      try FileManager.default.moveItem(atPath: data + ".copy", toPath: data)
      try cluster.start(follower)
      #expect(waitUntil(seconds: 20) { revision() == 21 }, "\(cluster.log(of: follower))")
      let logs = cluster.members.indices.map { cluster.log(of: $0) }.joined()
      #expect(logs.contains("has lost log entries"), "\(logs)")
    }

    @Test("With a majority lost, one member's data becomes a cluster of one that grows again")
    func forceNewCluster() throws {
      let cluster = try StoreCluster(members: 3)
      let all = Etcdctl(endpoints: cluster.endpoints)
      for index in 0..<20 { try all(["put", "k\(index)", "v\(index)"]) }
      let ids = try memberIDs(all)
      #expect(waitUntil(seconds: 20) { (try? cluster.metric("etcd_debugging_mvcc_current_revision", of: 0)) == 21 })
      for index in cluster.members.indices { cluster.kill(index) }
      try cluster.start(0, environment: ["ETCD_FORCE_NEW_CLUSTER": "true"])
      let left = Etcdctl(endpoints: cluster.members[0].endpoint)
      #expect(waitUntil(seconds: 20) { isHealthy(cluster.members[0].clientPort) }, "\(cluster.log(of: 0))")
      #expect(try memberIDs(left) == [try #require(ids.first)], "the id stays")
      #expect(try left(["get", "k", "--prefix", "--count-only", "-w", "fields"]).contains("\"Count\" : 20\n"))
      #expect(cluster.log(of: 0).contains("removing another member"))
      // One that comes back is told that it is none any more, and doesn't disturb.
      try cluster.start(1)
      #expect(waitUntil(seconds: 20) { cluster.members[1].process?.isRunning == false }, "\(cluster.log(of: 1))")
      #expect(cluster.members[1].process?.status == 0 && cluster.log(of: 1).contains("removed"))
      try left(["put", "after", "1"])
      // Without the flag it stays alone; with it, too: there is nobody left to remove.
      for environment in [[:], ["ETCD_FORCE_NEW_CLUSTER": "true"]] {
        #expect(cluster.stop(0) == 0)
        try cluster.start(0, environment: environment)
        #expect(waitUntil(seconds: 20) { isHealthy(cluster.members[0].clientPort) }, "\(cluster.log(of: 0))")
        #expect(!cluster.log(of: 0).contains("removing another member"))
        #expect(try left(["get", "after"]) == "after\n1\n")
      }
      // It grows again.
      let peer = "http://127.0.0.1:\(try Loopback.freePort())"
      #expect(try left(["member", "add", "new", "--peer-urls=\(peer)"]).contains("added to cluster"))
      #expect(try left(["put", "last", "1"]) == "OK\n")
      // A flag that was left in place is now refused, and counts again after a start without it.
      #expect(cluster.stop(0) == 0)
      try cluster.start(0, flags: ["--force-new-cluster"])
      #expect(waitUntil(seconds: 20) { cluster.members[0].process?.isRunning == false })
      #expect(
        cluster.members[0].process?.status == 1 && cluster.log(of: 0).contains("--force-new-cluster is still set"))
      for (flags, count) in [([], 2), (["--force-new-cluster"], 1)] {
        cluster.kill(0)
        try cluster.start(0, flags: flags)
        #expect(waitUntil(seconds: 20) { isHealthy(cluster.members[0].clientPort) }, "\(cluster.log(of: 0))")
        #expect(try memberIDs(left).count == count)
      }
    }

    @Test("A --force-new-cluster that is back is refused until the member's cluster has no quorum")
    func repeatedForceFlag() throws {
      let cluster = try StoreCluster(members: 3)
      let others = Etcdctl(endpoints: cluster.members.dropFirst().map(\.endpoint).joined(separator: ","))
      #expect(cluster.stop(0) == 0)
      // A recovery with the flag, and a later start without it, leave this record.
      try "off\n".write(toFile: cluster.dataDirectory(of: 0) + "/force-flag", atomically: false, encoding: .utf8)
      #expect(waitUntil(seconds: 20) { (try? others(["put", "a", "1"])) == "OK\n" })
      try cluster.start(0, flags: ["--force-new-cluster"])
      #expect(waitUntil(seconds: 20) { cluster.members[0].process?.isRunning == false })
      #expect(cluster.log(of: 0).contains("serves with a quorum"), "\(cluster.log(of: 0))")
      for index in cluster.members.indices { cluster.kill(index) }
      try cluster.start(0, flags: ["--force-new-cluster"])
      #expect(waitUntil(seconds: 20) { isHealthy(cluster.members[0].clientPort) }, "\(cluster.log(of: 0))")
    }

    @Test("The log may lie in a folder of its own, which is remembered")
    func walDir() throws {
      let folder = TestFolder()
      let log = "\(folder.path)/log"
      let cluster = try StoreCluster(environment: ["ETCD_WAL_DIR": log])
      let ctl = Etcdctl(endpoints: cluster.endpoints)
      try ctl(["put", "a", "1"])
      let data = cluster.dataDirectory(of: 0)
      #expect(try FileManager.default.contentsOfDirectory(atPath: log).contains { $0.hasSuffix(".wal") })
      #expect(!FileManager.default.fileExists(atPath: "\(data)/wal"))
      cluster.kill(0)
      let verified = try Peers.martlet!.run(["util", "verify", "--data-dir", data])
      #expect(verified.status == 0 && verified.output.contains(log), "\(verified.output)\(verified.errors)")
      // Forgetting the flag would forget the log.
      try cluster.start(0, environment: [:])
      #expect(waitUntil(seconds: 10) { cluster.members[0].process?.isRunning == false })
      #expect(cluster.members[0].process?.status == 1)
      #expect(cluster.log(of: 0).contains("start the member with --wal-dir=\(log)"), "\(cluster.log(of: 0))")
      // Moving the files is another matter. Of two copies one may be out of date: it was used without a word.
      try FileManager.default.copyItem(atPath: log, toPath: "\(data)/wal")
      try cluster.start(0, environment: [:])
      #expect(waitUntil(seconds: 10) { cluster.members[0].process?.isRunning == false })
      #expect(cluster.log(of: 0).contains("remove the one in \(log)"), "\(cluster.log(of: 0))")
      try FileManager.default.removeItem(atPath: log)
      try cluster.start(0, environment: [:])
      try cluster.waitUntilHealthy()
      #expect(try ctl(["get", "a"]) == "a\n1\n")
    }

    @Test("A member that took snapshots and lost its log doesn't start with an empty one")
    func lostLog() throws {
      let cluster = try StoreCluster(environment: ["ETCD_SNAPSHOT_COUNT": "5"])
      let ctl = Etcdctl(endpoints: cluster.endpoints)
      for index in 0..<20 { try ctl(["put", "k\(index)", "1"]) }
      cluster.kill(0)
      let data = cluster.dataDirectory(of: 0)
      try FileManager.default.removeItem(atPath: "\(data)/wal")
      try cluster.start(0)
      #expect(waitUntil(seconds: 10) { cluster.members[0].process?.isRunning == false })
      #expect(cluster.members[0].process?.status == 1)
      #expect(cluster.log(of: 0).contains("log is missing"), "\(cluster.log(of: 0))")
      // As where the log's disk isn't mounted. Both commands took that for sound.
      try FileManager.default.createDirectory(atPath: "\(data)/wal", withIntermediateDirectories: true)
      for command in ["verify", "repair"] {
        let outcome = try Peers.martlet!.run(["util", command, "--data-dir", data])
        let problem = "the member has run before, but there is no log"
        #expect(outcome.status == 1 && outcome.output.contains(problem), "\(outcome)")
      }
    }

    @Test("A member whose log is damaged is repaired from the others, as a new member", arguments: [false, true])
    func repair(isRemoved: Bool) throws {
      let cluster = try StoreCluster(members: 3)
      let all = Etcdctl(endpoints: cluster.endpoints)
      for index in 0..<10 { try all(["put", "key-\(index)", "value"]) }
      let others = cluster.members[1...].map(\.endpoint).joined(separator: ",")
      let data = cluster.dataDirectory(of: 0)
      let arguments = ["util", "repair", "--data-dir", data, "--endpoints", others]
      func repair() throws -> Program.Outcome { try Peers.martlet!.run(arguments, seconds: 30) }
      let running = try repair()
      #expect(running.status == 1 && running.errors.contains("stop it first"), "\(running.errors)")
      #expect(cluster.stop(0) == 0)
      let sound = try repair()
      #expect(sound.status == 1 && sound.errors.contains("nothing to repair"), "\(sound.errors)")

      let log = "\(data)/wal/0000000000000001.wal"
      let handle = try #require(FileHandle(forUpdatingAtPath: log))
      let start = try #require(try handle.read(upToCount: 1 << 20))
      try handle.seek(toOffset: UInt64(try #require(start.range(of: Data("key-4".utf8))).lowerBound))
      try handle.write(contentsOf: Data("KEY".utf8))
      try handle.close()
      let before = try memberIDs(Etcdctl(endpoints: others))
      if isRemoved { try Etcdctl(endpoints: others)(["member", "remove", before[0]]) }
      // An earlier repair was cut short when it had moved the log, but not the snapshots.
      let files = FileManager.default
      for folder in [data, "\(data)/wal"] {
        try files.createDirectory(atPath: "\(folder)/damaged-0", withIntermediateDirectories: false)
      }
      try Data("damaged-0".utf8).write(to: URL(filePath: "\(data)/unfinished-repair"))
      try files.moveItem(atPath: log, toPath: "\(data)/wal/damaged-0/0000000000000001.wal")
      // A folder that is a disk of its own can't be renamed.
      let isRoot = geteuid() == 0
      let outcome =
        isRoot
        ? try Program(path: "/usr/bin/unshare").run(
          [
            "-m", "--propagation", "private", "sh", "-c", #"mount --bind "$0" "$0" && exec "$@""#, data,
            Peers.martlet!.path,
          ] + arguments, seconds: 30) : try repair()
      #expect(outcome.status == 0 && outcome.output.hasPrefix("damaged: "), "\(outcome)")
      #expect(files.fileExists(atPath: "\(data)/wal/damaged-0/0000000000000001.wal"))
      #expect(files.fileExists(atPath: "\(data)/damaged-0/snap") && !files.fileExists(atPath: log))
      try all(["put", "meanwhile", "1"])
      try cluster.start(0, environment: [:], flags: ["--initial-cluster-state=existing"])
      try cluster.waitUntilHealthy()
      #expect(try memberIDs(all).count == 3 && Set(try memberIDs(all)) != Set(before), "a new id")
      #expect(try Etcdctl(endpoints: cluster.members[0].endpoint)(["get", "meanwhile"]) == "meanwhile\n1\n")
      #expect(
        try Etcdctl(endpoints: cluster.members[0].endpoint)(["get", "key-", "--prefix", "--count-only", "-w", "fields"])
          .contains("\"Count\" : 10\n"))
    }

    private func isHealthy(_ port: Int) -> Bool {
      Loopback.get(port: port, path: "/health")?.contains(#""health":"true""#) == true
    }

    /// The members' ids, in the order of their names.
    private func memberIDs(_ ctl: Etcdctl) throws -> [String] {
      try ctl(["member", "list"]).split(separator: "\n").map { $0.components(separatedBy: ", ") }
        .sorted { $0[2] < $1[2] }.map { $0[0] }
    }
  }
}
