import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// A real etcd's snapshot, imported: afterwards the same commands print the same.
  @Suite(.serialized, .needs("curl", "etcd", "etcdctl"))
  struct Imports {
    @Test("Keys, history, leases, users and roles of a real etcd come over whole")
    func everything() throws {
      let folder = TestFolder()
      let file = "\(folder.path)/etcd.snap"
      let etcd = try StoreCluster(.etcd)
      let ctl = Etcdctl(endpoints: etcd.endpoints)
      try SampleContent.fill(ctl)
      try ctl(["snapshot", "save", file], user: "root:secret")

      let copy = try RestoredStore(file, in: folder)
      defer { copy.process.kill() }
      let ours = Etcdctl(endpoints: copy.endpoint)
      // At once, because it expires.
      #expect(try ours(["get", "leased/short"], user: "root:secret") != "")
      for (arguments, user) in SampleContent.questions {
        let expected = try ctl(arguments, user: user)
        #expect(try ours(arguments, user: user) == expected, "\(arguments)")
      }
      // From a revision on, all that happened, in order.
      for revision in [8, 20] {
        let watch = ["watch", "--prefix", "", "--rev=\(revision)", "-w", "json"]
        let expected = try ctl.watched(watch)
        #expect(expected.count > 10)
        #expect(try ours.watched(watch) == expected)
      }
      #expect(
        try ours(["watch", "k1", "--rev=5"], user: "root:secret")
          .contains("required revision has been compacted"))
      // The leases live on: one expires, and takes its key along.
      let isGone = try waitUntil(seconds: 60, every: 0.2) {
        try ours(["get", "leased/short"], user: "root:secret") == ""
      }
      #expect(isGone)
      #expect(try ours(["put", "written/after", "v"], user: "writer:w") == "OK\n")
    }

    @Test("Revisions are passed over when asked for, and everything before is compacted")
    func bumped() throws {
      let folder = TestFolder()
      let file = "\(folder.path)/etcd.snap"
      let etcd = try StoreCluster(.etcd)
      let ctl = Etcdctl(endpoints: etcd.endpoints)
      for index in 0..<20 { try ctl(["put", "k\(index % 7)", "v\(index)"]) }
      try ctl(["snapshot", "save", file])
      let copy = try RestoredStore(
        file, in: folder, ["--bump-revision", "1000", "--mark-compacted"])
      defer { copy.process.kill() }
      let ours = Etcdctl(endpoints: copy.endpoint)
      #expect(try ours(["get", "k1", "-w", "fields"]).contains("\"Revision\" : 1021\n"))
      #expect(try ours(["get", "k1", "--print-value-only"]) == "v15\n")
      #expect(
        try ours(["watch", "k1", "--rev=20"]).contains("required revision has been compacted"))
    }

    @Test("What is no whole etcd snapshot is refused, and nothing is made of it")
    func refused() throws {
      let folder = TestFolder()
      let file = "\(folder.path)/etcd.snap"
      let etcd = try StoreCluster(.etcd)
      let ctl = Etcdctl(endpoints: etcd.endpoints)
      try ctl(["put", "a", "b"])
      try ctl(["snapshot", "save", file])
      let whole = try #require(FileManager.default.contents(atPath: file))
      func tool(_ content: Data, _ flags: [String] = []) throws -> String {
        try content.write(to: URL(fileURLWithPath: "\(folder.path)/other"))
        let outcome = try Peers.martlet!.run(
          ["util", "import", "\(folder.path)/other", "--data-dir", "\(folder.path)/data"] + flags)
        return "\(outcome.status) \(outcome.errors)"
      }
      var flipped = whole
      flipped[whole.count / 2] ^= 1
      #expect(try tool(flipped).contains("1 martlet: \(folder.path)/other is damaged"))
      #expect(try tool(whole.dropLast(32)).contains("snapshot missing hash"))
      #expect(try tool(whole.prefix(8192)).contains("cut short"))
      #expect(try tool(Data("no database at all".utf8)).contains("is not a snapshot"))
      #expect(try tool(whole, ["--bump-revision", "5"]).hasPrefix("2 martlet: --mark-compacted"))
      #expect(try tool(whole, ["--mark-compacted"]).hasPrefix("2 martlet: --mark-compacted"))
      #expect(!FileManager.default.fileExists(atPath: "\(folder.path)/data"))
      #expect(try tool(whole.dropLast(32), ["--skip-hash-check"]).hasPrefix("0 "))
      #expect(try tool(whole).contains("the directory is not empty"))
    }
  }
}
