import Foundation
import TestKit
import Testing

/// `martlet image import` beside nodes that run.
@Suite(.serialized, .needs("cluster"))
struct ImageImportTests {
  private static let layout = Peers.repository + "/.build/images/busybox"

  @Test("An import reaches all nodes of the machine, and names those that it doesn't reach")
  func reachingNodes() throws {
    let cluster = try LocalClusterFixture(nodes: 2)
    defer { cluster.stop() }
    let pods = [1, 2].map { number in
      """
      apiVersion: v1
      kind: Pod
      metadata: {name: waits-\(number)}
      spec:
        nodeName: test-node-\(number)
        terminationGracePeriodSeconds: 0
        containers: [{name: main, image: "localhost/brought:v1", imagePullPolicy: Never, command: [sleep, "1000"]}]
      """
    }
    try cluster.apply((pods + ["{apiVersion: v1, kind: Node, metadata: {name: far}}"]).joined(separator: "\n---\n"))
    try cluster.eventually("both pods lack the image") {
      try cluster.kubectl("get", "pods").components(separatedBy: "ErrImageNeverPull").count == 3
    }
    let outcome = try #require(Peers.martlet).run([
      "image", "import", Self.layout, "--name", "localhost/brought:v1", "--data-dir", cluster.directory,
    ])
    #expect(outcome.status == 0 && outcome.output.hasPrefix("localhost/brought:v1 sha256:"))
    #expect(outcome.errors.contains("martlet: imported for nodes test-node-1, test-node-2\n"))
    #expect(outcome.errors.contains("martlet: not imported for node far: "))
    try cluster.kubectl("wait", "--for=condition=Ready", "pod/waits-1", "pod/waits-2", "--timeout=60s")
  }

  @Test("An import that no node is known to read says so")
  func reachingNobody() throws {
    let folder = TestFolder()
    let outcome = try #require(Peers.martlet).run(["image", "import", Self.layout, "--data-dir", folder.path])
    #expect(outcome.status == 0 && outcome.errors.contains("warning: no node is known to read"))
  }
}
