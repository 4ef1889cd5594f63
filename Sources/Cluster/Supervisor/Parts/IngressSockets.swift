import Diagnostics
import HTTP1Client
import HostEnvironment
import IngressRules
import KubeAPI
import KubeClient
import Logging
import Machines
import ReverseProxy

/// Keeps the listening sockets of each node's Ingress, so that new connections wait while it is restarted. Once it
/// gives them up, it marks the Node, so that Ingresses no longer publish the node's address.
final class IngressSockets: Part {
  /// The timeout of an attempt to mark a Node, and the pause before the next.
  private static let retryInterval: Duration = .seconds(5)

  private let shape: ClusterShape
  private var keepers: [SocketKeeper] = []
  private var markers: [Task<Void, Never>] = []

  init(shape: ClusterShape) { self.shape = shape }

  func start() async throws {
    for node in shape.nodes where !shape.options.flags.noIngress {
      let arguments = shape.handoverArguments("ingress", node)
      guard let name = arguments.drop(while: { $0 != "--handover-socket" }).dropFirst().first else { continue }
      let (changes, sink) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
      do {
        let keeper = try SocketKeeper(directory: RunDirectory(shape.directory).path, handoverName: name) {
          sink.yield()
        }
        keepers.append(keeper)
        markers.append(Task { [shape] in await IngressSockets.keepMark(on: node, of: shape, by: keeper, at: changes) })
      } catch {
        say(
          "warning: cannot keep the Ingress's sockets, so its ports close if it crashes: {error}",
          metadata: ["error": "\(error)"])
      }
    }
  }

  func waitUntilReady() async throws {}

  /// An Ingress that outlives the supervisor has its own descriptors, and gives them to the next supervisor.
  func stop() {
    while let marker = markers.popLast() { marker.cancel() }
    while let keeper = keepers.popLast() { keeper.stop() }
  }

  private static func keepMark(
    on node: ClusterShape.Node, of shape: ClusterShape, by keeper: SocketKeeper, at changes: AsyncStream<Void>
  ) async {
    for await _ in changes {
      while (try? await within(retryInterval) { try await mark(node, of: shape, asDown: keeper.isAbandoned) }) == nil {
        do { try await Task.pause(for: retryInterval) } catch { return }
      }
    }
  }

  private static func mark(_ node: ClusterShape.Node, of shape: ClusterShape, asDown isDown: Bool) async throws {
    let api: APIClient = try APIAccess(shape).make(shape.kubeconfig(of: node))
    let object: Value = try await api.get(.nodes, name: node.name)
    var ports: IngressPorts = IngressPorts(node: object)
    ports.isDown = isDown
    var patch: Value = ports.nodePatch
    // A controller that has just started may record its ports in between.
    patch["metadata"]["resourceVersion"] = object["metadata"]["resourceVersion"]
    try await api.patch(.nodes, name: node.name, .merge, patch)
  }
}
