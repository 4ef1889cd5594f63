import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging
import PKI

/// Watches a joined node's own Node for a ``NodeOrder``, has it carried out, and confirms it.
struct NodeOrderWatcher: Sendable {
  private enum Limits {
    static let retry: Duration = .seconds(3)
    /// The time until the agent, the proxy, DNS and the Ingress have all read the new files.
    static let reload: Duration = APIClient.followInterval + .seconds(2)
  }

  /// The serial of the last order that was carried out.
  private static let serialFile: String = "node-order.serial"

  let nodeName: String
  /// The node's `pki`.
  let files: SecretFiles
  let client: APIClient
  let logger: Logger
  let carryOut: @Sendable (NodeOrder) async throws -> Void

  /// Returns when the task is cancelled.
  func run() async {
    let informer = Informer(.nodes, client: client, fieldSelector: FieldSelector.text(name: nodeName), log: logger)
    let (changes, change) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    informer.addHandler { _ in change.yield() }
    async let watching: Void = informer.run()
    var refused: String?
    for await _ in changes {
      guard let node = informer.get(name: nodeName), let text = NodeOrder.text(on: node), text != refused else {
        continue
      }
      do {
        if try await follow(node) { continue }
        refused = text
        logger.warning("ignoring a certificate rotation request that is outdated, or not signed by this node's CA")
      } catch {
        if Task.isCancelled { break }
        logger.warning("cannot rotate the node's certificates yet: {error}", metadata: ["error": "\(error)"])
        try? await Task.pause(for: Limits.retry)
        change.yield()
      }
    }
    await watching
  }

  /// - Returns: false for an order that is refused.
  private func follow(_ node: Value) async throws -> Bool {
    let done = try files.read(Self.serialFile).flatMap { Int64($0) } ?? 0
    guard let order = NodeOrder(on: node, trusting: CABundle(try files.read("ca.crt") ?? "")), order.serial >= done
    else { return false }
    if order.serial > done {
      try await carryOut(order)
      try await Task.pause(for: Limits.reload)
      try files.write(Self.serialFile, "\(order.serial)")
      logger.info("carried out a step of a certificate rotation", metadata: ["serial": "\(order.serial)"])
    }
    try await client.patch(.nodes, name: nodeName, .merge, order.confirmation)
    return true
  }
}
