import KubeAPI

/// Prefers nodes that have a pod's images already.
///
/// An image counts by its size, times the share of the nodes that have it. So the first node to pull an image doesn't
/// attract all replicas. Source: Kubernetes' plugin ImageLocality.
struct ImageLocality: Sendable {
  /// A node with no more than this scores 0.
  private static let negligibleBytes: Int64 = 23 << 20
  /// A node with this much for each container scores 100.
  private static let fullBytes: Int64 = 1_000 << 20

  /// By each name of an image. The size is the first node's, and no set is empty.
  private var images: [String: (bytes: Int64, nodes: Set<NodeSlot>)] = [:]

  /// A pod's images as nodes list them, once for each use.
  static func names(of pod: PodView) -> [String] {
    let mounted: [String] = pod.object["spec"]["volumes"].elements.compactMap { $0["image"]["reference"].string }
    return ((pod.initContainers + pod.containers).compactMap { $0["image"].string } + mounted).map { name in
      name.utf8.last { $0 == UInt8(ascii: ":") || $0 == UInt8(ascii: "/") } == UInt8(ascii: ":")
        ? name : name + ":latest"
    }
  }

  mutating func update(_ slot: NodeSlot, from old: NodeView, to new: NodeView) {
    let (before, after): (Value, Value) = (old.object["status"]["images"], new.object["status"]["images"])
    if before == after { return }
    for name in before.elements.flatMap({ $0["names"].strings }) {
      images[name]?.nodes.remove(slot)
      if images[name]?.nodes.isEmpty == true { images[name] = nil }
    }
    for image in after.elements {
      // A node can report any size, which must not overflow a sum.
      let bytes: Int64 = min(max(image["sizeBytes"].integer ?? 0, 0), 1 << 42)
      for name in image["names"].strings { images[name, default: (bytes, [])].nodes.insert(slot) }
    }
  }

  /// 0...100 for each node; nil if each of the pod's images is on all nodes or on none.
  func scores(of slots: [NodeSlot], for pod: PodView, nodeCount: Int) -> [Int64]? {
    if images.isEmpty { return nil }
    let present: [(bytes: Int64, nodes: Set<NodeSlot>)] = Self.names(of: pod).compactMap { images[$0] }
    guard present.contains(where: { $0.nodes.count < nodeCount }) else { return nil }
    var sums: [Int64] = Array(repeating: -Self.negligibleBytes, count: slots.count)
    for (bytes, nodes) in present {
      let worth: Int64 = Int64(Double(bytes) * (Double(nodes.count) / Double(nodeCount)))
      for index in slots.indices where nodes.contains(slots[index]) { sums[index] += worth }
    }
    let range: Int64 = Self.fullBytes * Int64(pod.initContainers.count + pod.containers.count) - Self.negligibleBytes
    return sums.map { 100 * min(max($0, 0), range) / range }
  }
}
