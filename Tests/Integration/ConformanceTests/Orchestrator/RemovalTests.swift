import Foundation
import TestKit
import Testing

@Suite(.needs("cluster", "script"))
struct RemovalTests {
  @Test("On a terminal, martlet remove asks before it removes a node that is in service")
  func asking() throws {
    let cluster = try LocalClusterFixture()
    defer { cluster.stop() }
    let martlet = try #require(Peers.martlet)
    for name in ["confirmed", "forced", "drained", "dead", "scripted"] {
      try cluster.apply(
        """
        apiVersion: v1
        kind: Node
        metadata: {name: \(name)}
        spec: {unschedulable: \(name == "drained")}
        status: {conditions: [{type: Ready, status: "\(name == "dead" ? "Unknown" : "True")"}]}
        """)
    }
    func removeOnTerminal(_ words: String, typing answer: String = "") throws -> Program.Outcome {
      let command = "'\(martlet.path)' remove \(words) --data-dir '\(cluster.directory)'"
      return try Program(path: "/usr/bin/script").run(["-qec", command, "/dev/null"], input: answer)
    }

    let refused = try removeOnTerminal("confirmed", typing: "no\n")
    #expect(refused.status == 1 && refused.output.contains("Node confirmed is Ready, and has not been drained"))
    #expect(try cluster.kubectl("get", "nodes", "-o", "name").contains("node/confirmed"))

    #expect(try removeOnTerminal("confirmed", typing: "yes\n").status == 0)
    for words in ["forced --yes", "drained", "dead"] { #expect(try removeOnTerminal(words).status == 0, "\(words)") }
    try martlet.setUp(["remove", "scripted", "--data-dir", cluster.directory])
    #expect(try cluster.kubectl("get", "nodes", "-o", "name") == "node/test-node\n")
  }
}
