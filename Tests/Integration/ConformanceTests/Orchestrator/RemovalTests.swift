import Foundation
import TestKit
import Testing

@Suite(.needs("cluster", "script"))
struct RemovalTests {
  @Test("martlet remove asks, or needs --yes, before it removes a node that is in service")
  func confirmation() throws {
    let cluster = try LocalClusterFixture()
    defer { cluster.stop() }
    let martlet = try #require(Peers.martlet)
    for name in ["healthy", "forced", "cordoned", "drained", "dead"] {
      try cluster.apply(
        """
        apiVersion: v1
        kind: Node
        metadata: {name: \(name)}
        spec: {unschedulable: \(name == "drained" || name == "cordoned")}
        status: {conditions: [{type: Ready, status: "\(name == "dead" ? "Unknown" : "True")"}]}
        """)
    }
    try cluster.apply(
      """
      apiVersion: v1
      kind: Pod
      metadata: {name: left, namespace: default}
      spec: {nodeName: cordoned, containers: [{name: c, image: none}]}
      """)
    func remove(_ words: String...) throws -> Program.Outcome {
      try martlet.run(["remove"] + words + ["--data-dir", cluster.directory])
    }
    func remove(_ name: String, typing answer: String) throws -> Program.Outcome {
      let command = "'\(martlet.path)' remove \(name) --data-dir '\(cluster.directory)'"
      return try Program(path: "/usr/bin/script").run(["-qec", command, "/dev/null"], input: answer + "\n")
    }

    for name in ["healthy", "cordoned"] {
      let refusal = try remove(name)
      #expect(refusal.status == 1 && refusal.errors.contains("--yes"), "\(name)")
    }
    let declined = try remove("healthy", typing: "no")
    #expect(declined.status == 1 && declined.output.contains("Node healthy still answers, and has not been drained"))
    #expect(try cluster.kubectl("get", "nodes", "-o", "name").contains("node/healthy"))

    for outcome in try [remove("healthy", typing: "yes"), remove("forced", "--yes"), remove("drained"), remove("dead")]
    {
      #expect(outcome.status == 0 && outcome.output.contains("revoked the certificate"), "\(outcome)")
    }
    #expect(try cluster.kubectl("get", "nodes", "-o", "name") == "node/cordoned\nnode/test-node\n")

    #expect(try remove("typo").errors.contains("add --yes"))
    #expect(try remove("gone", "--yes").errors.contains("are revoked"))
    let revoked = try cluster.kubectl("get", "-n", "kube-system", "configmap/martlet-removed-workers", "-o", "yaml")
    #expect(revoked.contains("gone") && !revoked.contains("typo"))
  }
}
