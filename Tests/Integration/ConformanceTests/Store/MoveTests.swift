import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// A running etcd of three members is replaced.
  @Suite(.needs("curl", "openssl", "etcd", "etcdctl"))
  struct Moves {
    @Test("Under load, with TLS, passwords and kills, the clients' history across the move keeps every guarantee")
    func history() throws {
      let binaries = URL(filePath: try #require(Peers.martlet).path).deletingLastPathComponent().path
      let outcome = try PrivateNetwork().run(
        Program(path: "/usr/bin/python3"),
        [Peers.repository + "/Scripts/find-bugs/move-run", "history", "--binaries", binaries]
          + ["--etcd", Peers.etcd!.path, "--clients", FaultRunProgram.program.path], seconds: 400)
      #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
    }

    @Test("An etcd of another cluster on the member's URL is neither retired nor killed")
    func otherCluster() throws {
      let folder = TestFolder()
      let (source, other) = (try StoreCluster(.etcd, members: 1), try StoreCluster(.etcd, members: 1))
      let martlet = try #require(Peers.martlet)
      let (peer, data) = ("http://127.0.0.1:\(try Loopback.freePort())", "--data-dir=\(folder.path)/m")
      let member = try martlet.start([
        "store", "--name=m", data, "--unsafe-no-fsync", "--listen-client-urls=http://\(other.members[0].endpoint)",
        "--advertise-client-urls=http://\(source.members[0].endpoint)", "--listen-peer-urls=\(peer)",
        "--initial-advertise-peer-urls=\(peer)", "--initial-cluster=m=\(peer)", "--move-from=\(source.endpoints)",
      ])
      let isRefused = try waitUntil(seconds: 30, every: 0.2) {
        try martlet.run(["util", "move", "check", data]).errors.contains("error: etcd-cluster")
      }
      try #require(isRefused, "\(member.errors)")
      let forced = try martlet.start(["util", "move", "cut-over", data, "--ignore-checks=etcd-cluster", "--", "true"])
      try #require(waitUntil(seconds: 30) { forced.errors.contains("util move retire") }, "\(forced.errors)")
      member.kill()
      try #require(waitUntil(seconds: 30) { !forced.isRunning })
      #expect(try Etcdctl(endpoints: other.endpoints)(["put", "key", "value"]) == "OK\n")
      for etcd in [source, other] {
        #expect(try FileManager.default.contentsOfDirectory(atPath: etcd.dataDirectory(of: 0)) == ["member"])
      }
    }

    @Test("Members follow etcd over a restart, and after the cut-over the same commands print the same")
    func cutOver() throws {
      let folder = TestFolder()
      let etcd = try StoreCluster(.etcd, members: 3, flags: ["--bcrypt-cost=4", "--max-txn-ops=500"])
      let ctl = Etcdctl(endpoints: etcd.members[0].endpoint)
      try SampleContent.fill(ctl)
      try "secret\n".write(toFile: "\(folder.path)/password", atomically: false, encoding: .utf8)
      let martlet = try #require(Peers.martlet)
      let peers = try (0..<3).map { _ in "http://127.0.0.1:\(try Loopback.freePort())" }
      let cluster = peers.enumerated().map { "m\($0)=\($1)" }.joined(separator: ",")
      func start(_ index: Int) throws -> RunningProgram {
        try martlet.start([
          "store", "--name=m\(index)", "--data-dir=\(folder.path)/m\(index)", "--unsafe-no-fsync",
          "--listen-client-urls=http://\(etcd.members[index].endpoint)", "--listen-peer-urls=\(peers[index])",
          "--initial-advertise-peer-urls=\(peers[index])", "--initial-cluster=\(cluster)",
          "--move-from=\(etcd.endpoints)", "--move-from-user=root", "--move-from-password-file=\(folder.path)/password",
        ])
      }
      var members = try (0..<3).map(start)
      func awaitFollowing() throws {
        for index in 0..<3 {
          let isFollowing = try waitUntil(seconds: 30, every: 0.2) {
            try martlet.run(["util", "move", "status", "--data-dir=\(folder.path)/m\(index)"]).output
              .contains(", 0 revisions behind")
          }
          try #require(isFollowing, "\(members.map(\.errors))")
        }
      }
      try awaitFollowing()
      members[1].kill()
      try ctl(["put", "written/1", "while following"], user: "writer:w")
      try ctl(["user", "add", "late:l"], user: "root:secret")
      members[1] = try start(1)
      try awaitFollowing()

      let expected = try SampleContent.questions.map { try ctl($0.0, user: $0.1) }
      let refused = try martlet.run(["util", "move", "cut-over", "--data-dir=\(folder.path)/m0", "--", "true"])
      #expect(refused.status == 1 && refused.errors.contains("etcd has --max-txn-ops=500"), "\(refused.errors)")
      let early = try martlet.run(["util", "move", "retire", "--etcd-data-dir", etcd.dataDirectory(of: 0)])
      #expect(early.status == 1 && early.errors.contains("stop it first"), "\(early.errors)")
      // The last etcd hangs instead of stopping.
      let commands = try ["KILL", "TERM", "STOP"].enumerated().map { index, signal in
        try martlet.start([
          "util", "move", "cut-over", "--data-dir=\(folder.path)/m\(index)", "--ignore-checks=max-txn-ops", "--", "sh",
          "-c", "kill -\(signal) \(etcd.members[index].process!.processID)",
        ])
      }
      for command in commands {
        _ = command.waitUntilExit(seconds: 30)
        try #require(command.status == 0, "\(command.output)\(command.errors)\(members.map(\.errors))")
      }
      #expect(try SampleContent.questions.map { try ctl($0.0, user: $0.1) } == expected)
      #expect(try ctl(["put", "written/after", "v"], user: "writer:w") == "OK\n")

      // A supervisor starts etcd again while its ports are free.
      for member in members { member.kill() }
      for index in 0..<3 {
        // Each of the two files is enough.
        if index == 2 { try FileManager.default.removeItem(atPath: etcd.dataDirectory(of: index) + "/proxy") }
        let again = try Peers.etcd!.run(etcd.arguments(of: index))
        let reason = index == 2 ? "not a directory" : "both member and proxy"
        #expect(again.status != 0 && again.errors.contains(reason), "\(again.errors)")
      }
    }
  }
}
