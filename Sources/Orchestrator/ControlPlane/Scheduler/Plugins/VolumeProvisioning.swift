import KubeAPI
import KubeClient

/// Decides for which nodes a claim's provisioner can create the volume.
///
/// Source: Kubernetes, "Storage Classes", allowed topologies; "Storage Capacity".
struct VolumeProvisioning {
  static let noVolumeReason: String = "node(s) didn't find available persistent volumes to bind"

  private let storageClass: StorageClassView
  /// The topology segments that have room for the claim; nil where the driver doesn't publish its capacity.
  private var segments: [(nodes: LabelSelector, capacity: Quantity)]?

  init(_ claim: VolumeClaimView, _ storageClass: StorageClassView, _ catalog: StorageCatalog) {
    self.storageClass = storageClass
    guard catalog.object(.csiDrivers, storageClass.provisioner)["spec"]["storageCapacity"] == true else { return }
    segments = catalog.list(.storageCapacities, storageClass.name).compactMap { capacity in
      guard let room = capacity["maximumVolumeSize"].quantity ?? capacity["capacity"].quantity, room >= claim.size,
        capacity.has("nodeTopology")
      else { return nil }
      return (try? LabelSelector(object: capacity["nodeTopology"])).map { ($0, capacity["capacity"].quantity ?? room) }
    }
  }

  /// The free storage of the largest segment that has room for the claim and includes the node.
  func capacity(at node: NodeView) -> Quantity? {
    segments?.filter { $0.nodes.matches(node.labels) }.map(\.capacity).max()
  }

  func reason(against node: NodeView) -> String? {
    let terms = storageClass.object["allowedTopologies"].elements.map { $0["matchLabelExpressions"].elements }
    let isAllowed = terms.contains { term in
      !term.isEmpty && term.allSatisfy { $0["values"].elements.contains(node.labels[$0["key"].string ?? ""]) }
    }
    guard storageClass.provisioner != StorageClassView.noProvisioner, terms.isEmpty || isAllowed else {
      return Self.noVolumeReason
    }
    return segments?.contains { $0.nodes.matches(node.labels) } == false
      ? "node(s) did not have enough free storage" : nil
  }
}
