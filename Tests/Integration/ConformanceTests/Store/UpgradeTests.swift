import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// Members that know different feature levels, as those of different releases do. `martlet-level-fixture` is
  /// this release's store, which can pass for an older or a newer one.
  @Suite(.serialized, .needs("martlet", "etcdctl"))
  struct Upgrades {
    /// The newest feature level that this release knows.
    private static let newest = 7
    private let fixture = Peers.built("martlet-level-fixture")

    @Test(
      "A cluster is upgraded member by member while it serves, and rises when the last one is new")
    func rolling() throws {
      let cluster = try StoreCluster(members: 3, environment: Self.knowing("1-1"), program: fixture)
      let ctl = Etcdctl(endpoints: cluster.endpoints)
      try ctl(["put", "before", "1"])
      for index in 0..<3 {
        #expect(cluster.stop(index) == 0)
        // While it is down, the others serve.
        let others = cluster.members.indices.filter { $0 != index }
          .map { cluster.members[$0].endpoint }.joined(separator: ",")
        let answer = try Etcdctl(endpoints: others)(["put", "during", "\(index)"])
        #expect(answer == "OK\n", "\(cluster.members.indices.map { cluster.log(of: $0) })")
        try cluster.start(index, environment: [:], program: Peers.martlet)
        try cluster.waitUntilHealthy()
        let answerOfAll = try ctl(["put", "mixed", "\(index)"])
        #expect(answerOfAll == "OK\n")
      }
      // All have told the new level now: an entry raises the cluster's. It is in each member's log.
      let dumps = try logsOnceRaised(cluster)
      for dump in dumps { #expect(dump.contains("set-level\tlevel=\(Self.newest)"), "\(dump)") }
      // What the new level added is used, and only now: each tells its release.
      for dump in dumps {
        let raised = try #require(dump.range(of: "set-level\tlevel=\(Self.newest)"))
        #expect(!dump[..<raised.lowerBound].contains("tell-release"), "\(dump)")
      }
      let isTold = waitUntil(seconds: 20) {
        let page = Loopback.get(port: cluster.members[1].clientPort, path: "/metrics") ?? ""
        return page.split(separator: "\n").count { $0.hasPrefix("martlet_member_release{") } == 3
      }
      #expect(isTold)
      // All applied the same, whatever they knew at the time.
      let hashes = try ctl(["endpoint", "hashkv"]).split(separator: "\n")
        .map { $0.split(separator: " ").last }
      #expect(Set(hashes).count == 1, "\(hashes)")
    }

    @Test("An upgrade can be undone until it is finalized, or its hold ends", arguments: [true, false])
    func held(isFinalized: Bool) throws {
      let older = Self.knowing("1-\(Self.newest - 1)")
      let cluster = try StoreCluster(members: 3, environment: older, program: fixture)
      let ctl = Etcdctl(endpoints: cluster.endpoints)
      func upgrade(_ verb: String) throws -> String {
        let outcome = try Peers.martlet!.run(["util", "upgrade", verb, "--data-dir", cluster.dataDirectory(of: 1)])
        return outcome.output + outcome.errors
      }
      func restart(_ index: Int, _ environment: [String: String]) throws {
        #expect(cluster.stop(index) == 0)
        try cluster.start(index, environment: environment, program: fixture)
        try cluster.waitUntilHealthy()
      }
      let newer = Self.knowing("1-\(Self.newest)")
      for index in 0..<3 { try restart(index, newer) }
      #expect(try waitUntil(seconds: 20) { try upgrade("status").contains(" until ") })
      try ctl(["put", "during", "1"])
      try restart(2, older)
      #expect(try waitUntil(seconds: 20) { try upgrade("status").contains("some members run an older release") })
      #expect(try upgrade("finalize").contains("cannot finalize"))
      #expect(try Etcdctl(endpoints: cluster.members[2].endpoint)(["get", "during"]) == "during\n1\n")
      if isFinalized {
        try restart(2, newer)
        #expect(try waitUntil(seconds: 20) { try upgrade("finalize").contains("The upgrade is final") })
      } else {
        for index in 0..<3 { try restart(index, newer.merging(["ETCD_UPGRADE_HOLD": "2s"]) { $1 }) }
      }
      try raised(cluster, at: 2)
    }

    @Test("The packages' check refuses a restart only while the quorum needs the member")
    func restartCheck() throws {
      let cluster = try StoreCluster(members: 3)
      func check() throws -> Int32 {
        let pid = try #require(cluster.members[0].process?.processID)
        return try Peers.martlet!.run(["check-restart", "--pid", "\(pid)", "--wait", "0"]).status
      }
      #expect(try check() == 0)
      _ = cluster.stop(1)
      #expect(try check() == 1)
      _ = cluster.stop(2)
      #expect(try check() == 0)
    }

    @Test(
      "A member of a release that the cluster has left behind stops, and says which one it takes")
    func tooOld() throws {
      let cluster = try StoreCluster(members: 3)
      try raised(cluster)
      _ = cluster.stop(2)
      try cluster.start(2, environment: Self.knowing("1-1"), program: fixture)
      #expect(waitUntil(seconds: 15) { cluster.members[2].process?.isRunning == false })
      #expect(cluster.members[2].process?.status == 1)
      #expect(
        cluster.log(of: 2).contains(
          "the cluster's data has feature level \(Self.newest), and this release knows levels 1 to 1: this release is too old."
        ),
        "\(cluster.log(of: 2))")
      // Its data is untouched: the release that knows the level goes on with it.
      try cluster.start(2, environment: [:], program: Peers.martlet)
      try cluster.waitUntilHealthy()
    }

    @Test("A member of a release that no longer knows the cluster's level doesn't start")
    func tooNew() throws {
      let cluster = try StoreCluster(members: 1)
      try raised(cluster)
      _ = cluster.stop(0)
      try cluster.start(0, environment: Self.knowing("\(Self.newest + 1)-\(Self.newest + 2)"), program: fixture)
      #expect(waitUntil(seconds: 15) { cluster.members[0].process?.isRunning == false })
      #expect(
        cluster.log(of: 0).contains(
          "and this release knows levels \(Self.newest + 1) to \(Self.newest + 2): this release is too new."),
        "\(cluster.log(of: 0))")
    }

    @Test(
      "Members of an older build and of this one serve together, and nothing acknowledged is lost on the way",
      .needs("older-build", "python-clients"))
    func twoBuilds() throws {
      let older = try #require(Peers.olderMartlet)
      let newer = try #require(Peers.martlet)
      let cluster = try StoreCluster(members: 3, flags: ["--snapshot-count", "200"], program: older)
      let load = try Load(on: cluster)
      try load.goOn(seconds: 2)
      // Until the upgrade is final, each member may go back, also after the last one was new.
      let steps = [(0, newer), (1, newer), (0, older), (2, newer), (0, newer), (1, older), (1, newer)]
      for (index, program) in steps {
        #expect(cluster.stop(index) == 0)
        // Away for longer than the log is kept: it comes back by a snapshot of a member of another build.
        try load.goOn(seconds: 3)
        try cluster.start(index, program: program)
        try cluster.waitUntilHealthy()
        try load.goOn(seconds: 2)
      }
      let finalize = ["util", "upgrade", "finalize", "--data-dir", cluster.dataDirectory(of: 0)]
      #expect(try waitUntil(seconds: 20) { try newer.run(finalize).status == 0 })
      try raised(cluster)
      try load.goOn(seconds: 2)
      try load.stopAndVerify()
    }

    private static func knowing(_ levels: String) -> [String: String] {
      ["MARTLET_TEST_FEATURE_LEVELS": levels]
    }

    /// Waits until a member is at the level of this release.
    private func raised(_ cluster: StoreCluster, at member: Int = 0) throws {
      let isRaised = waitUntil(seconds: 20) {
        Loopback.get(port: cluster.members[member].clientPort, path: "/metrics")?
          .contains("\nmartlet_cluster_feature_level \(Self.newest)\n") == true
      }
      #expect(isRaised)
    }

    /// Waits until every member is, and lists their logs.
    private func logsOnceRaised(_ cluster: StoreCluster) throws -> [String] {
      try cluster.members.indices.map { index in
        try raised(cluster, at: index)
        var log = ""
        // It may have applied what its own log gets a moment later.
        _ = try waitUntil(seconds: 20, every: 0.2) {
          let copy = TestFolder()
          // A member's files are its own while it runs; a copy of the log may end in a torn batch, no more.
          let copied: Void? = try? FileManager.default.copyItem(
            atPath: cluster.dataDirectory(of: index), toPath: "\(copy.path)/data")
          // The copy fails if the member renames a temporary file meanwhile.
          guard copied != nil else { return false }
          log = try Peers.martlet!.run(
            ["util", "dump-log", "--data-dir", "\(copy.path)/data", "--type", "set-level,tell-release"]).output
          return log.contains("set-level")
        }
        return log
      }
    }
  }
}
