import Foundation
import TestKit
import Testing

/// Backups of a cluster and of a store alone, in a real S3 server.
@Suite(.needs("martlet", "kubectl", "python-clients", "openssl")) struct BucketTests {
  static let weed = Peers.repository + "/.cache/peers/seaweedfs/bin/weed"

  @Test(.needs("seaweedfs"), arguments: ["buckets.py", "archives.py"])
  func backupsLeaveTheMachineAndComeBack(name: String) throws {
    let script = Peers.repository + "/Tests/EndToEnd/Orchestrator/" + name
    let outcome = try PrivateNetwork().run(
      Peers.python!, ["-B", script, Peers.martlet!.path, Self.weed, Peers.kubectl!.path], seconds: 600)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
