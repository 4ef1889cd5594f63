import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

extension StoreConformance {
  /// Members come and go while the cluster works.
  @Suite(.serialized, .needs("etcdctl"))
  struct Members {
    /// What can't be done to a cluster of one is refused in etcd's words.
    @Test(.needs("etcd")) func refusals() throws {
      let etcd = try StoreCluster(.etcd)
      let martlet = try StoreCluster(.martlet)
      let commands = [
        "member add m2 --peer-urls=http://127.0.0.1:PEER", "member add m2 --peer-urls=ftp://a:1",
        "member add m2 --peer-urls=http://127.0.0.1:1/path", "member add m2 --peer-urls=http://a",
        "member remove 1234", "member remove OWN", "member promote 1234", "member promote OWN",
        "member update 1234 --peer-urls=http://127.0.0.1:1",
        "member add m2 --learner --peer-urls=http://127.0.0.1:1",
        "member add m3 --learner --peer-urls=http://127.0.0.1:2",
        "member promote NEW", "member remove NEW", "member promote NEW", "member list",
      ]
      for command in commands {
        let expected = try say(etcd, command)
        let actual = try say(martlet, command)
        #expect(actual == expected, "\(command)")
      }
    }

    /// From one member to three, the third by way of a learner; then the leader is removed, and one that
    /// is down; all the time a client writes, and loses nothing.
    @Test func growAndShrinkUnderLoad() throws {
      let cluster = try GrowingCluster()
      let writer = Writer(cluster)
      try cluster.start(0, state: "new")
      #expect(cluster.isHealthy(0))
      writer.run()

      // The second: the quorum is not at risk before it is there.
      try cluster.add(1)
      #expect(try cluster.list().contains("unstarted"))
      try writer.expectProgress()
      try cluster.start(1, state: "existing")
      #expect(cluster.isHealthy(1))

      // The third, first as a learner, which serves only what a learner does.
      let third = try cluster.add(2, "--learner")
      #expect(try cluster.ctl(0, ["member", "promote", third]).contains("in sync with leader"))
      try cluster.start(2, state: "existing")
      #expect(
        waitUntil(seconds: 10) {
          (try? cluster.ctl(0, ["member", "promote", third]).contains("promoted in cluster"))
            == true
        })
      #expect(cluster.isHealthy(2))
      #expect(
        waitUntil(seconds: 5) {
          (try? cluster.list().split(separator: "\n").count { $0.contains(", started, ") }) == 3
        })
      try writer.expectProgress()

      // The leader goes, tells why, and does not come back.
      let leader = try cluster.leader()
      let rest = (0..<3).filter { $0 != leader }
      let removed = try cluster.id(of: leader)
      #expect(
        try waitUntil(seconds: 20, every: 0.2) {
          try cluster.ctl(rest[0], ["member", "remove", removed]).contains("removed from cluster")
        })
      #expect(cluster.processes[leader]!.waitUntilExit(seconds: 10))
      #expect(cluster.processes[leader]!.status == 0)
      #expect(cluster.log(leader).contains("removed from the cluster"), "\(cluster.log(leader))")
      try cluster.start(leader, state: "existing")
      #expect(cluster.processes[leader]!.waitUntilExit(seconds: 10))
      #expect(cluster.log(leader).contains("removed from the cluster"), "\(cluster.log(leader))")
      try writer.expectProgress()

      // With fresh data it is another member.
      cluster.forget(leader)
      try cluster.add(leader)
      try cluster.start(leader, state: "existing")
      #expect(cluster.isHealthy(leader))
      try writer.expectProgress()

      // All restart with the flags they joined with; the addresses come from the data.
      for member in 0..<3 {
        cluster.stop(member)
        try cluster.start(member, state: member == 0 && leader != 0 ? "new" : "existing")
        #expect(cluster.isHealthy(member))
      }
      try writer.expectProgress()
      let written = writer.stop()
      for member in 0..<3 {
        let kept = Set(
          try cluster.ctl(member, ["get", "load/", "--prefix", "--keys-only"])
            .split(separator: "\n").map(String.init))
        #expect(written.isSubset(of: kept), "member \(member) lost \(written.subtracting(kept))")
      }
    }

    @Test("A learner that joins by DNS names promotes itself once it has caught up, if it was told to")
    func autoPromotion() throws {
      let cluster = try GrowingCluster()
      try cluster.start(0, state: "new")
      #expect(cluster.isHealthy(0))
      for index in 0..<20 { _ = try cluster.ctl(0, ["put", "k\(index)", "1"]) }
      let id = try cluster.add(1, "--learner")
      func row() throws -> String {
        try cluster.list().split(separator: "\n").first { $0.hasPrefix(id) }.map(String.init) ?? ""
      }
      #expect(try row().hasSuffix(", true"), "a learner")
      // The cluster knows both members by their addresses.
      let byName = (0...1).map { "m\($0)=http://localhost:\(cluster.ports[$0].peer)" }.joined(separator: ",")
      try cluster.start(1, state: "existing", flags: ["--auto-promote", "--initial-cluster", byName])
      let isPromoted = try waitUntil(seconds: 20, every: 0.1) { try row().hasSuffix(", false") }
      #expect(isPromoted, "\(cluster.log(1))")
      #expect(cluster.isHealthy(1))
      #expect(try cluster.ctl(1, ["get", "k", "--prefix", "--count-only", "-w", "fields"]).contains("\"Count\" : 20"))
    }

    /// etcd's `TestBalancerSupportLearner`: with another status clients take the refusal for the answer.
    @Test("A client whose endpoints include a learner reads from the next one")
    func learnerAmongEndpoints() throws {
      let cluster = try GrowingCluster()
      try cluster.start(0, state: "new")
      #expect(cluster.isHealthy(0))
      try cluster.add(1, "--learner")
      try cluster.start(1, state: "existing")
      let learner = "127.0.0.1:\(cluster.ports[1].client)"
      let refused = try waitUntil(seconds: 20, every: 0.1) {
        try Peers.etcdctl!.run(["--endpoints", learner, "get", "a"]).errors.contains("not supported for learner")
      }
      #expect(refused, "\(cluster.log(1))")
      let both = "\(learner),127.0.0.1:\(cluster.ports[0].client)"
      for _ in 0..<8 {
        let answer = try Peers.etcdctl!.run(["--endpoints", both, "get", "a"])
        #expect(answer.status == 0, "\(answer.errors)")
      }
    }

    /// A leader that is asked to stop hands over first: nobody waits for an election.
    @Test func aLeaderThatStopsHandsOver() throws {
      let cluster = try StoreCluster(members: 3, flags: ["--election-timeout", "5000"])
      // Starting etcdctl may take a busy machine long: once quick is proof.
      var quickest = Duration.seconds(60)
      for _ in 0..<3 where quickest > .seconds(3) {
        let leader = try cluster.leader()
        #expect(cluster.stop(leader) == 0)
        let other = (leader + 1) % 3
        let started = ContinuousClock.now
        let put = try Peers.etcdctl!.run(
          ["--endpoints", cluster.members[other].endpoint, "put", "a", "b"])
        #expect(put.output == "OK\n", "\(put.errors)")
        quickest = min(quickest, ContinuousClock.now - started)
        try cluster.start(leader)
        try cluster.waitUntilHealthy()
      }
      #expect(quickest < .seconds(3), "well within an election time-out")
    }

    /// A removed member runs for one more election timeout, and takes writes that no leader will answer.
    @Test func aRemovedMemberEndsTheCallsThatItCannotAnswer() throws {
      let cluster = try StoreCluster(
        members: 3, flags: ["--election-timeout", "4000", "--strict-reconfig-check=false"])
      let leader = try cluster.leader()
      let removed = cluster.members[(leader + 1) % 3]
      let etcdctl = try #require(Peers.etcdctl)
      let id = try #require(try members(cluster).first { $0.name == removed.name }).id
      let removal = try etcdctl.run(["--endpoints", cluster.members[leader].endpoint, "member", "remove", id])
      try #require(removal.output.contains("removed from cluster"), "\(removal.errors)")
      let put = try etcdctl.run(["--endpoints", removed.endpoint, "--command-timeout=12s", "put", "a", "b"])
      #expect(put.errors.contains("Unavailable") && !put.errors.contains("deadline exceeded"), "\(put.errors)")
    }

    /// What keeps a member from joining is said in one line.
    @Test func joiningWhatIsNotThere() throws {
      let cluster = try GrowingCluster()
      try cluster.start(0, state: "new")
      #expect(cluster.isHealthy(0))
      // Not added.
      try cluster.start(1, state: "existing", members: [0, 1])
      #expect(cluster.processes[1]!.waitUntilExit(seconds: 10))
      #expect(cluster.processes[1]!.status == 1)
      #expect(cluster.log(1).contains("member count is unequal"), "\(cluster.log(1))")
      // Nobody there.
      try cluster.start(2, state: "existing", members: [1, 2])
      #expect(cluster.processes[2]!.waitUntilExit(seconds: 10))
      #expect(cluster.processes[2]!.status == 1)
      #expect(cluster.log(2).contains("cannot join the cluster"), "\(cluster.log(2))")
    }

    @Test("Mixing members of etcd and of Martlet gives a clear error", .needs("etcd"))
    func besideAnEtcd() throws {
      let (own, etcd, newcomer) = (try Lone(), try Lone(), try Lone())
      let both = "--initial-cluster=own=\(own.peer),etcd=\(etcd.peer)"
      let member = try Peers.martlet!.start(own.arguments + ["--name=own", both])
      let other = try Peers.etcd!.start(
        etcd.arguments.dropFirst() + ["--name=etcd", both, "--advertise-client-urls=\(etcd.client)"])
      // One line about the etcd that it dials, one about the etcd that dials it.
      let isTold = waitUntil(seconds: 20) { member.errors.ranges(of: "this is an etcd").count == 2 }
      #expect(isTold, "\(member.errors)\(other.errors)")
      let joined = try Peers.martlet!.run(
        newcomer.arguments + [
          "--initial-cluster-state=existing", "--initial-cluster=default=\(newcomer.peer),etcd=\(etcd.peer)",
        ])
      #expect(joined.status == 1 && joined.errors.contains("this is an etcd"), "\(joined.errors)")
      withExtendedLifetime((own, etcd, other)) {}
    }

    private func say(_ cluster: StoreCluster, _ command: String) throws -> String {
      let members = try members(cluster)
      let own = members.first { !$0.name.isEmpty }?.id ?? ""
      let new = members.first { $0.name.isEmpty }?.id ?? "5678"
      let member = cluster.members[0]
      let arguments = command.split(separator: " ").map {
        $0.replacingOccurrences(of: "PEER", with: "\(member.peerPort)")
          .replacingOccurrences(of: "OWN", with: own).replacingOccurrences(of: "NEW", with: new)
      }
      let outcome = try Peers.etcdctl!.run(
        arguments, environment: ["ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": cluster.endpoints])
      let errors = outcome.errors.split(separator: "\n").filter { !$0.hasPrefix("{") }
      var text = outcome.output + errors.map { $0 + "\n" }.joined()
      text = text.replacingOccurrences(of: ":\(member.clientPort)", with: ":client")
        .replacingOccurrences(of: ":\(member.peerPort)", with: ":peer")
      text.maskIDs()
      // Ids that begin with zeros are written with blanks.
      text.replace(/[ ]+ID/) { _ in " ID" }
      // etcd lists members in the order of a hash map's keys.
      text.replace(/ETCD_INITIAL_CLUSTER="(.*)"/) { match in
        match.1.split(separator: ",").sorted().joined(separator: ",")
      }
      return text.split(separator: "\n").sorted().joined(separator: "\n")
    }

    private func members(_ cluster: StoreCluster) throws -> [(id: String, name: String)] {
      try Peers.etcdctl!.run(["--endpoints", cluster.endpoints, "member", "list"]).output
        .split(separator: "\n").map { line in
          let fields = line.components(separatedBy: ", ")
          return (fields[0], fields[2])
        }
    }
  }
}

/// A client that puts one key after another, and remembers which were acknowledged.
private final class Writer: @unchecked Sendable {
  // `written` and `isStopped` are guarded by `lock`.
  private let lock = NSLock()
  private var written: Set<String> = []
  private var isStopped = false
  private let done = DispatchSemaphore(value: 0)
  private let cluster: GrowingCluster

  init(_ cluster: GrowingCluster) { self.cluster = cluster }

  func run() {
    let endpoints = cluster.ports.map { "127.0.0.1:\($0.client)" }.joined(separator: ",")
    Thread { [self] in
      var number = 0
      while !lock.withLock({ isStopped }) {
        let key = String(format: "load/%06d", number)
        number += 1
        let outcome = try? Peers.etcdctl!.run(
          ["--endpoints", endpoints, "--command-timeout", "2s", "put", key, "value"])
        if outcome?.output == "OK\n" { lock.withLock { _ = written.insert(key) } }
      }
      done.signal()
    }.start()
  }

  /// Within a while, five more puts are acknowledged.
  func expectProgress() throws {
    let before = lock.withLock { written.count }
    #expect(waitUntil(seconds: 15) { self.lock.withLock { self.written.count } >= before + 5 })
  }

  func stop() -> Set<String> {
    lock.withLock { isStopped = true }
    done.wait()
    return written
  }
}
