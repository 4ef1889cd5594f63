import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// The way back: a snapshot of ours is a database that etcd's own tools read, and a real etcd starts from.
  @Suite(.serialized, .needs("curl", "etcd", "etcdctl"))
  struct Returns {
    @Test("A real etcd made from our snapshot answers as we do")
    func everything() throws {
      let folder = TestFolder()
      let file = "\(folder.path)/martlet.snap"
      let martlet = try StoreCluster()
      let ctl = Etcdctl(endpoints: martlet.endpoints)
      try SampleContent.fill(ctl)
      try ctl(["snapshot", "save", file], user: "root:secret")

      let copy = try RestoredStore(file, in: folder, as: .etcd)
      defer { copy.process.kill() }
      let theirs = Etcdctl(endpoints: copy.endpoint)
      #expect(try theirs(["get", "leased/short"], user: "root:secret") != "")
      for (arguments, user) in SampleContent.questions {
        let expected = try ctl(arguments, user: user)
        #expect(try theirs(arguments, user: user) == expected, "\(arguments)")
      }
      for revision in [8, 20] {
        let watch = ["watch", "--prefix", "", "--rev=\(revision)", "-w", "json"]
        let expected = try ctl.watched(watch)
        #expect(expected.count > 10)
        #expect(try theirs.watched(watch) == expected)
      }
      #expect(
        try theirs(["watch", "k1", "--rev=5"], user: "root:secret")
          .contains("required revision has been compacted"))
      #expect(try theirs(["put", "written/after", "v"], user: "writer:w") == "OK\n")
    }

    @Test("Thousands of keys, some of them large, are a sound database for etcdutl")
    func sound() throws {
      let folder = TestFolder()
      let file = "\(folder.path)/martlet.snap"
      let cluster = try StoreCluster()
      let ctl = Etcdctl(endpoints: cluster.endpoints)
      for round in 0..<40 {
        // 100 operations a transaction, in etcdctl's words.
        let puts = (0..<100).map {
          "put k/\(round)/\($0) \(String(repeating: "v", count: 7 * $0 + round + 1))"
        }
        try ctl(["txn"], input: "\n\(puts.joined(separator: "\n"))\n\n\n")
      }
      for index in 0..<4 {
        try ctl(
          ["put", "large/\(index)"], input: String(repeating: "x", count: 300_000 * (index + 1)))
      }
      try ctl(["compact", "20"])
      try ctl(["snapshot", "save", file])
      // etcdutl checks every page before it counts.
      let theirs = try Peers.etcdutl!.run(["snapshot", "status", file, "-w", "json"])
      #expect(theirs.status == 0, "\(theirs.errors)")
      #expect(theirs.output.contains(#""revision":45,"totalKey":4010,"#), "\(theirs.output)")
      let ours = try Peers.martlet!.run(["util", "snapshot", "status", file, "-w", "json"])
      #expect(ours.output == theirs.output.replacing("}", with: #","version":""}"#))
    }
  }
}
