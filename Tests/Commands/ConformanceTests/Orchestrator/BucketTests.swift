import Foundation
import TestKit
import Testing

/// Backups of a cluster and of a store alone, in a real S3 server.
@Suite struct BucketTests {
  static let weed = Peers.repository + "/.cache/peers/seaweedfs/bin/weed"
  static let isPossible =
    [Peers.martlet, Peers.python, Peers.kubectl].allSatisfy { $0 != nil } && TestCertificates.isPossible
    && FileManager.default.isExecutableFile(atPath: weed)

  @Test(.enabled(if: isPossible, "run Scripts/prepare/fetch-peers"))
  func backupsLeaveTheMachineAndComeBack() throws {
    let script = Peers.repository + "/Tests/Commands/ConformanceTests/Orchestrator/Clients/buckets.py"
    let outcome = try PrivateNetwork().run(
      Peers.python!, ["-B", script, Peers.martlet!.path, Self.weed, Peers.kubectl!.path], seconds: 600)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
