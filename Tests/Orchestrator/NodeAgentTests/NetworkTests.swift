import Foundation
import Primitives
import TestKit
import Testing

@testable import Containers
@testable import Images
@testable import Linux
@testable import NodeAgent

@Suite("Pod network") struct NetworkTests {
  @Test func `a pod finds itself by its full name`() {
    var configuration = SandboxConfiguration(name: "db-0", namespace: "shop", uid: "u")
    configuration.hostname = "db-0"
    func content(_ node: String = "") -> String {
      let address = configuration.network == .host ? nil : IPAddress(v4: "10.244.0.2")
      return String(
        decoding: HostsFile.content(configuration, address: address, node: Array(node.utf8)),
        as: UTF8.self)
    }
    let plain = content("unseen")
    #expect(plain.hasPrefix("# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n"))
    #expect(plain.hasSuffix("\n10.244.0.2\tdb-0\n"))
    configuration.domain = "db.shop.svc.cluster.local"
    configuration.hostAliases = [.init(address: "192.0.2.1", names: ["a", "b.example"])]
    #expect(
      content().hasSuffix(
        """
        \n10.244.0.2\tdb-0.db.shop.svc.cluster.local\tdb-0

        # Entries added by HostAliases.
        192.0.2.1\ta\tb.example

        """))
    configuration.network = .host
    #expect(
      content("::1\tnode\n") == """
        # Kubernetes-managed hosts file (host network).
        ::1\tnode

        # Entries added by HostAliases.
        192.0.2.1\ta\tb.example

        """)
  }

  @Test func `host names are cut to a label`() {
    #expect(PodWorker.hostname("web") == "web")
    let long = String(repeating: "a", count: 61)
    #expect(PodWorker.hostname(long + "-.b") == long)
    #expect(PodWorker.hostname(long + "bcd") == long + "bc")
  }

  @Test func `addresses rest before they are given again`() throws {
    let block = try #require(CIDR(v4Network: "10.0.0.0/29"))
    let network = PodNetwork(.init(block: block, bridge: "unused"))
    #expect(network.gateway.description == "10.0.0.1")
    let all = try (0..<5).map { _ in try network.allocate(for: "new").description }
    #expect(all == (2...6).map { "10.0.0.\($0)" })
    #expect(throws: RuntimeError.self) { try network.allocate(for: "new") }
    network.release(try #require(IPAddress(v4: "10.0.0.4")))
    network.release(try #require(IPAddress(v4: "10.0.0.2")))
    #expect(try network.allocate(for: "new").description == "10.0.0.2")
    #expect(try network.allocate(for: "new").description == "10.0.0.4")
  }

  @Test func `after a reboot a pod gets its address again, and no other pod does while one is free`() throws {
    let network = PodNetwork(.init(block: try #require(CIDR(v4Network: "10.0.0.0/29")), bridge: "unused"))
    for (last, pod) in [(6, "db"), (2, "db"), (3, "web"), (4, "gone"), (9, "of-another-block")] {
      network.remember(try #require(IPAddress(v4: "10.0.0.\(last)")), of: pod)
    }
    let given = try ["of-another-block", "web", "new", "db", "late"].map { try network.allocate(for: $0).description }
    #expect(given == [5, 3, 6, 2, 4].map { "10.0.0.\($0)" })
  }

  @Test(arguments: [
    "10.0.0.0", "10.0.0.0/33", "10.0.0.1/24", "10.0.0.0/-1", "a/8", "10.0.0/24", "1.2.3.04/32", "",
  ])
  func `malformed blocks are refused`(text: String) { #expect(CIDR(v4Network: text) == nil) }

  @Test func `blocks`() {
    #expect(CIDR(v4Network: "0.0.0.0/0")?.size == 1 << 32)
    #expect(CIDR(v4Network: "255.255.255.255/32")?.contains(IPAddress(v4: "255.255.255.255")!) == true)
    #expect(CIDR(v4Network: "10.1.0.0/16")?.contains(IPAddress(v4: "10.2.0.0")!) == false)
  }
}
