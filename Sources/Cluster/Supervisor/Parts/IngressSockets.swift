import Diagnostics
import Logging
import Machines
import ReverseProxy

/// Keeps the listening sockets of each node's Ingress, so that new connections wait while it is restarted.
final class IngressSockets: Part {
  private let shape: ClusterShape
  private var keepers: [SocketKeeper] = []

  init(shape: ClusterShape) { self.shape = shape }

  func start() async throws {
    for node in shape.nodes where !shape.options.flags.noIngress {
      let arguments = shape.handoverArguments("ingress", node)
      guard let name = arguments.drop(while: { $0 != "--handover-socket" }).dropFirst().first else { continue }
      do { keepers.append(try SocketKeeper(directory: RunDirectory(shape.directory).path, handoverName: name)) } catch {
        say(
          "warning: cannot keep the Ingress's sockets, so its ports close if it crashes: {error}",
          metadata: ["error": "\(error)"])
      }
    }
  }

  func waitUntilReady() async throws {}

  /// An Ingress that outlives the supervisor has its own descriptors, and gives them to the next supervisor.
  func stop() {
    while let keeper = keepers.popLast() { keeper.stop() }
  }
}
