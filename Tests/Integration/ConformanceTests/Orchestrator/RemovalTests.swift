import Foundation
import TestKit
import Testing

@Suite(.needs("cluster", "script"))
struct RemovalTests {
  @Test("On a terminal, martlet remove warns and waits before it removes a node that is in service")
  func warning() throws {
    let cluster = try LocalClusterFixture()
    defer { cluster.stop() }
    let martlet = try #require(Peers.martlet)
    for name in ["healthy", "forced", "drained", "dead", "scripted"] {
      try cluster.apply(
        """
        apiVersion: v1
        kind: Node
        metadata: {name: \(name)}
        spec: {unschedulable: \(name == "drained")}
        status: {conditions: [{type: Ready, status: "\(name == "dead" ? "Unknown" : "True")"}]}
        """)
    }
    let terminal = Program(path: "/usr/bin/script")
    func removal(_ words: String) -> [String] {
      ["-qec", "'\(martlet.path)' remove \(words) --data-dir '\(cluster.directory)'", "/dev/null"]
    }

    // Nobody answers, as in a script that somebody has started from a terminal.
    let waiting = try terminal.start(removal("healthy"))
    try #require(waitUntil(seconds: 30) { waiting.output.contains("press Ctrl-C to cancel") })
    #expect(waiting.output.contains("Node healthy is Ready, and has not been drained"))
    #expect(try cluster.kubectl("get", "nodes", "-o", "name").contains("node/healthy"))

    for words in ["forced --yes", "drained", "dead"] {
      let outcome = try terminal.run(removal(words))
      #expect(outcome.status == 0 && !outcome.output.contains("Ctrl-C"), "\(words)")
    }
    #expect(waiting.waitUntilExit(seconds: 60) && waiting.status == 0)
    try martlet.setUp(["remove", "scripted", "--data-dir", cluster.directory])
    #expect(try cluster.kubectl("get", "nodes", "-o", "name") == "node/test-node\n")
  }
}
