import Foundation
import KubeAPI
import Logging
import Primitives
import Synchronization
import Testing

@testable import Linux
@testable import NodeAgent

/// Where a node has the addresses for its pods from.
@Suite("A node's pod CIDR") struct AssignedPodCIDRTests {
  /// An API with one node, or none, and with controllers that give it a block as soon as it is there.
  private final class Cluster: Sendable {
    struct State {
      var block: String?
      var next = ""
      var answers = true
    }
    let state = Mutex(State())

    /// Deletes the node. When it comes back it gets another block.
    func deleteNode(next: String) {
      state.withLock { $0 = State(next: next) }
    }

    /// What the node's agent starts with.
    func start(in directory: String) async throws -> String {
      try await AssignedPodCIDR(
        directory: directory,
        find: { [self] in
          let (block, answers) = state.withLock { ($0.block, $0.answers) }
          guard answers else { throw CocoaError(.fileNoSuchFile) }
          guard let block else { throw StatusError(code: 404, reason: .notFound, message: "no such node") }
          return ["spec": ["podCIDR": Value(block)]]
        },
        register: { [self] in state.withLock { $0.block = $0.next } }, logger: Logger(label: "test")
      ).obtain().map(\.description).joined(separator: ",")
    }
  }

  @Test func `is what the API says, not what the node had before it was deleted`() async throws {
    let directory = NSTemporaryDirectory() + "martlet-block-\(UUID().uuidString)"
    defer { try? Disk.removeTree(directory) }
    let cluster = Cluster()
    cluster.deleteNode(next: "10.244.1.0/24")
    #expect(try await cluster.start(in: directory) == "10.244.1.0/24")
    cluster.deleteNode(next: "10.244.2.0/24")
    #expect(try await cluster.start(in: directory) == "10.244.2.0/24")
    // Pods must run though nobody answers.
    cluster.state.withLock { $0.answers = false }
    #expect(try await cluster.start(in: directory) == "10.244.2.0/24")
  }
}
