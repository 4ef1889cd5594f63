import KubeAPI
import KubeClient

/// Keeps a node from getting more volumes of a CSI driver than its CSINode allows, or any volume of a driver that it
/// lacks, if the CSIDriver asks for that.
///
/// A volume counts once, from when a pod with its claim is placed until it is detached.
/// Source: Kubernetes, "Node-specific Volume Limits".
struct NodeVolumeLimits {
  private struct Volume: Hashable {
    let driver: String
    /// The driver's handle; for a volume that is yet to be made, its claim's key.
    let name: String
  }

  private let catalog: StorageCatalog
  private var wanted: Set<Volume> = []
  /// The drivers of `wanted` that set `preventPodSchedulingIfMissing`, sorted.
  private var requiredDrivers: [String] = []

  init(_ pod: PodView, _ catalog: StorageCatalog) {
    self.catalog = catalog
    wanted = Set(volumes(of: pod))
    if wanted.isEmpty { return }
    requiredDrivers = Set(wanted.map(\.driver)).sorted().filter {
      catalog.object(.csiDrivers, $0)["spec"]["preventPodSchedulingIfMissing"] == true
    }
  }

  var filters: Bool { !wanted.isEmpty }

  /// Whether another pod has a volume that counts against the same limit.
  func competes(with other: PodView) -> Bool {
    guard filters, !other.claims.isEmpty else { return false }
    return catalog.object(.csiNodes, other.nodeName)["spec"]["drivers"].elements.contains { entry in
      func isOfDriver(_ volume: Volume) -> Bool { volume.driver == entry["name"].string }
      return entry.has("allocatable") && wanted.contains(where: isOfDriver)
        && volumes(of: other).contains(where: isOfDriver)
    }
  }

  func reason(against node: NodeInfo) -> String? {
    for driver in requiredDrivers {
      let installed: [Value] = catalog.object(.csiNodes, node.name)["spec"]["drivers"].elements
      if !installed.contains(where: { $0["name"].string == driver }) {
        return "\(driver) CSI driver is not installed on the node"
      }
    }
    return isExceeded(on: node) ? "node(s) exceed max volume count" : nil
  }

  /// O(pods of the node) where the node limits one of the pod's drivers.
  private func isExceeded(on node: NodeInfo) -> Bool {
    guard filters else { return false }
    return catalog.object(.csiNodes, node.name)["spec"]["drivers"].elements.contains { entry in
      let own = wanted.filter { $0.driver == entry["name"].string }
      guard let limit = entry["allocatable"]["count"].int, let driver = own.first?.driver else { return false }
      let attached = catalog.list(.volumeAttachments, node.name).compactMap {
        volume(named: $0["spec"]["source"]["persistentVolumeName"].string ?? "")
      }
      let present = Set((node.placed.map(\.view).flatMap(volumes) + attached).filter { $0.driver == driver })
      return !own.isSubset(of: present) && present.union(own).count > limit
    }
  }

  private func volumes(of pod: PodView) -> [Volume] {
    pod.claims.compactMap { _, name, _ in
      let claim = VolumeClaimView(catalog.object(.volumeClaims, namespace: pod.namespace, name))
      // The claim may name a volume that isn't cached yet. It then counts as a volume that is still to be provisioned.
      if !catalog.object(.volumes, claim.volumeName).isNull { return volume(named: claim.volumeName) }
      let provisioner = catalog.object(.storageClasses, claim.className)["provisioner"].string
      if provisioner == StorageClassView.noProvisioner { return nil }
      return provisioner.map { Volume(driver: $0, name: claim.key) }
    }
  }

  private func volume(named name: String) -> Volume? {
    CSIVolumeID(VolumeView(catalog.object(.volumes, name))).map { Volume(driver: $0.driver, name: $0.handle) }
  }
}
