import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// etcdctl's commands print on our store what they print on etcd.
  ///
  /// The transcripts in `Golden` are etcd's own answers: `REWRITE=1` records them from the real etcd 3.5,
  /// never from ours. Nothing in them is specific to us: there are no deliberate differences.
  @Suite(.serialized) struct EtcdctlTranscripts {
    static let files = GoldenRunner().files

    @Test(
      "The transcripts are etcd's, and three members of ours answer the same",
      .needs("etcd", "etcdctl"), arguments: files)
    func transcripts(file: String) throws {
      // Two at a time: both wait most of the time. What is recorded anew is compared with ours in the next run.
      _ = try atOnce(
        { try run(file, .etcd, members: 1, GoldenRunner()) },
        { try run(file, .martlet, members: 3, GoldenRunner(mayRewrite: false)) })
    }

    private func run(
      _ file: String, _ implementation: StoreCluster.Implementation, members: Int, _ runner: GoldenRunner
    ) throws {
      let cluster = try StoreCluster(implementation, members: members)
      let session = EtcdctlSession(try #require(Peers.etcdctl), endpoints: cluster.endpoints)
      try runner.run(file, session.perform)
    }

    /// An older client, which prints some things otherwise: compared side by side.
    @Test(
      .needs("etcdctl-3.4", "etcd"),
      arguments: files)
    func soDoesOneMemberToAnOlderClient(file: String) throws {
      let etcdctl = try #require(Peers.debianEtcdctl)
      let etcd = try StoreCluster(.etcd)
      let martlet = try StoreCluster(.martlet)
      let expected = EtcdctlSession(etcdctl, endpoints: etcd.endpoints)
      let actual = EtcdctlSession(etcdctl, endpoints: martlet.endpoints)
      for command in try GoldenRunner().commands(of: file) {
        let (etcdSays, martletSays) = try atOnce(
          { try expected.perform(command) }, { try actual.perform(command) })
        #expect(martletSays == etcdSays, "\(file):\(command.line): \(command.text)")
      }
    }
  }
}
