import Controllers
import KubeAPI
import KubeClient
import Logging
import Primitives
import TestKit
import Testing

/// Which nodes get addresses for their pods while others come and go.
@Suite("Pod CIDRs", .timeLimit(.minutes(5)), .needs("curl"))
struct PodCIDRAllocationTests {
  @Test("are each one node's, and pass on to those that wait when it is deleted")
  func allocation() async throws {
    let server = try await ServerFixture(store: MemoryStore(), isTimeless: false)
    func client(_ file: String) throws -> APIClient {
      try APIClient(Kubeconfig(path: "\(server.directory.path)/\(file)"), userAgent: "test")
    }
    let api = try client("kubeconfig")
    var log = Logger(label: "test")
    log.logLevel = .critical
    // Four of them.
    let cluster = try #require(CIDR(pool: "10.244.0.0/22"))
    let allocator = try #require(PodCIDRAllocator(cluster: cluster, prefixLength: 24))
    let second = try #require(CIDR(pool: "fd00:244::/56").flatMap { PodCIDRAllocator(cluster: $0, prefixLength: 64) })
    let manager = ControllerManager(
      client: try client("controller-manager.kubeconfig"), identity: "test", podCIDRAllocators: [allocator, second],
      log: log)
    let work = Task { await manager.run() }

    func join(_ names: String...) async throws {
      try await withThrowingTaskGroup(of: Void.self) { group in
        for name in names {
          let node: Value = ["kind": "Node", "apiVersion": "v1", "metadata": ["name": Value(name)]]
          group.addTask { _ = try await api.create(.nodes, node) }
        }
        try await group.waitForAll()
      }
    }
    /// Waits until all of these nodes have one.
    func given(_ names: String...) async throws -> [String] {
      while true {
        let nodes = try await api.list(.nodes)["items"].elements.filter {
          names.contains($0["metadata"]["name"].string ?? "")
        }
        let blocks = nodes.map { $0["spec"]["podCIDRs"].strings.joined(separator: ",") }.filter { !$0.isEmpty }
        if blocks.count == names.count { return blocks }
        try await Task.sleep(for: .milliseconds(20))
      }
    }
    let all = (0..<4).map { "10.244.\($0).0/24,fd00:244\($0 == 0 ? "" : ":0:\($0)")::/64" }
    try await join("a", "b", "c", "d")
    #expect(try await given("a", "b", "c", "d").sorted() == all)
    let ofB = try await given("b")[0].split(separator: ",")
    let ofC = try await given("c")[0].split(separator: ",")
    try await join("heir")
    while try await !api.list(.events)["items"].elements.contains(where: { $0["reason"] == "CIDRNotAvailable" }) {
      try await Task.sleep(for: .milliseconds(20))
    }
    try await api.delete(.nodes, name: "b")
    // A deleted node's range is taken last, and IPv6 has others left.
    #expect(try await given("heir") == ["\(ofB[0]),fd00:244:0:4::/64"])
    // Back again, it waits for another one's.
    try await join("b")
    try await api.delete(.nodes, name: "c")
    #expect(try await given("b") == ["\(ofC[0]),\(ofB[1])"])
    work.cancel()
    await work.value
    await server.stop()
  }
}
