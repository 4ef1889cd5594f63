import KubeAPI
import SimulatedMachines

/// A lost node is evacuated while the rest of the cluster can take its pods, only then, and one node of a zone at a time.
/// These rules are about times, so they are checked until a fault delays the control plane.
final class ZoneChecker {
  static let label: String = "topology.kubernetes.io/zone"
  /// The time between two evacuations in a zone.
  private static let turn: Duration = .seconds(10)
  /// The controller looks at lost nodes every five seconds.
  private static let slack: Duration = .seconds(7)

  private let state: ClusterState
  private let story: Story
  /// By node, since when it has been lost, free to be evacuated, and without the taint.
  private var waitingSince: [String: Duration] = [:]
  /// By node, the last time at which it was free to be evacuated.
  private var lastAllowed: [String: Duration] = [:]
  private var lastStart: [String: (node: String, time: Duration)] = [:]
  private var lastReadyNode: Duration = .zero

  init(_ cluster: Cluster) { (state, story) = (cluster.state, cluster.story) }

  /// The leaders' Leases serve as a clock.
  func check(_ write: Write) {
    guard story.firstDelay == nil, write.kind == "Node" || write.kind == "Lease" else { return }
    let nodes: [NodeView] = state.all("Node").map { NodeView($0.object) }
    let hasReadyNode: Bool = nodes.contains(where: \.isReady)
    if hasReadyNode { lastReadyNode = write.time }
    for node in nodes {
      let zone: [NodeView] = nodes.filter { $0.labels[Self.label] == node.labels[Self.label] }
      let lost: Int = zone.count { !$0.isReady }
      let isAllowed: Bool =
        !node.isReady && hasReadyNode && (lost == zone.count || lost < 3 || lost * 100 < zone.count * 55)
      if isAllowed { lastAllowed[node.name] = write.time }
      let since: Duration = waitingSince[node.name] ?? write.time
      waitingSince[node.name] = isAllowed && !Self.isEvacuated(node) ? since : nil
      story.check(
        write.time - since < Self.turn * (zone.count + 1) + Self.slack, .convergence, node, "is not evacuated")
      story.check(
        !Self.isEvacuated(node) || write.time - lastReadyNode < Self.slack * 2, .reasons, node,
        "is evacuated although no node is ready")
    }
    if write.kind == "Node", Self.isEvacuated(NodeView(write.new)), !Self.isEvacuated(NodeView(write.old)) {
      checkStart(on: NodeView(write.new), at: write.time)
    }
  }

  private func checkStart(on node: NodeView, at time: Duration) {
    // The statuses of nodes that failed together may be written after the first taint.
    world.after(Self.slack) { [self] in
      story.check(
        story.firstDelay != nil || lastAllowed[node.name] ?? .zero > time - Self.slack, .reasons, node,
        "is evacuated although most of its zone is lost")
    }
    let zone: String = node.labels[Self.label].string ?? ""
    if let last = lastStart[zone], time - last.time < Self.turn - .seconds(1) {
      return story.check(last.node == node.name, .reasons, node, "is evacuated right after \(last.node)")
    }
    lastStart[zone] = (node.name, time)
  }

  private static func isEvacuated(_ node: NodeView) -> Bool {
    node.taints.contains {
      $0["effect"] == "NoExecute"
        && ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"].contains($0["key"].string)
    }
  }
}
