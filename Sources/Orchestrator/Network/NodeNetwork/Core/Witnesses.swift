/// Decides which node is to blame for a dead path, and so gets the condition `NetworkUnavailable`.
///
/// A node that reaches nobody may be the only survivor. So each node has up to four witnesses, the next ready nodes by
/// name, which list it in an annotation while they can't reach it. A witness that writes this is alive. Only witnesses
/// write, so a lost machine costs the API server the same in a cluster of any size.
struct Witnesses {
  private static let count: Int = 4

  private let ring: [ClusterNode]

  init(_ nodes: [ClusterNode]) {
    ring = nodes.filter { $0.isReady && $0.options?.probes == true }.sorted { $0.name < $1.name }
  }

  /// The nodes for which the node `name` is a witness.
  func watched(by name: String) -> [String] { neighbours(of: name, step: -1).map(\.name) }

  /// The witnesses that outvote a node; empty where its network counts as available. In a tie the side with the oldest
  /// node wins, so that a misconfigured second machine doesn't stop scheduling on the first.
  ///
  /// - Parameter lost: the nodes that `name` itself can't reach. A report from any other witness is out of date.
  func against(_ name: String, lost: Set<String>) -> [String] {
    let voters = neighbours(of: name, step: 1) + ring.filter { $0.name == name }
    let accusers = voters.filter { $0.unreachable.contains(name) && lost.contains($0.name) }.map(\.name)
    let oldest = voters.min { ($0.created, $0.name) < ($1.created, $1.name) }
    let votes = 2 * accusers.count + (accusers.contains { $0 == oldest?.name } ? 1 : 0)
    return votes > voters.count ? accusers : []
  }

  private func neighbours(of name: String, step: Int) -> [ClusterNode] {
    guard let index = ring.firstIndex(where: { $0.name == name }) else { return [] }
    return (1..<min(ring.count, Self.count + 1)).map { ring[(index + ring.count + $0 * step) % ring.count] }
  }
}
