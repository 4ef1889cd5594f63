import Foundation
import Primitives
import TestKit
import Testing

@testable import Containers
@testable import Images
@testable import Linux
@testable import NodeAgent

extension NetworkTests {
  @Test(.needs("containers"))
  func `pods reach each other, the node reaches them, and a node's new block has new ones`() throws {
    let root = NSTemporaryDirectory() + "martlet-network-\(UUID().uuidString)"
    _ = try ImageStore(root: root + "/images").importLayout(RuntimeFixture.busyboxLayout)
    defer { try? Disk.removeTree(root) }
    let outcome = try Program(path: "/usr/bin/unshare").run(
      ["--net", "--mount", "--propagation", "private", RuntimeFixture.shimPath, "--network", root], seconds: 60)
    #expect(outcome.status == 0, "\(outcome.errors)")
    let text = outcome.output
    #expect(
      text == """
        server 10.99.0.2
        client 10.99.0.3
        pod to pod: exit 7
        node to pod: true
        third 10.99.0.4
        old 10.99.0.5
        old goes on with 10.99.0.0/29: true
        old goes on with 10.98.0.0/29: false
        new 10.98.0.2
        the bridge leads to ["10.98.0.0"]
        links left: []

        """)
  }
}
