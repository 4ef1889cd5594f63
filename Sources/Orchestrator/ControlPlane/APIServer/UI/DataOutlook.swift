import KubeAPI
import LocalVolumeRules

/// What becomes of a volume's files when its claim is deleted. Pure.
enum DataOutlook: Hashable, Sendable {
  /// The node keeps the directory for this long, unless its disk fills up.
  case trash(Duration)
  /// The node or a provisioner erases the files, and nothing brings them back.
  case erased
  case retained
  /// The claim's PersistentVolume is missing, or the controllers' retention isn't known.
  case unknown

  /// - Parameter archive: nil if the API server doesn't run under `martlet up`.
  init(of volume: VolumeView, in storageClass: StorageClassView?, archive: MachineArchive?) {
    // Nothing erases a static volume, whatever its reclaim policy is.
    guard volume.object["spec"]["persistentVolumeReclaimPolicy"] == "Delete", let provisioner = volume.provisioner,
      !provisioner.hasPrefix("kubernetes.io/")
    else {
      self = .retained
      return
    }
    // The controllers add this annotation when they release the volume.
    var released: Value = volume.object
    released["metadata"]["annotations"][TrashRetention.archiveKey] = Value(archive?.trashRetention)
    let retention: Duration = TrashRetention.of(VolumeView(released), in: storageClass)
    if provisioner != StorageClassView.localProvisioner || retention.components.seconds == 0 {
      self = .erased
    } else {
      self = archive == nil ? .unknown : .trash(retention)
    }
  }

  /// The claims that are deleted with an object: its contents, or those that it owns itself or through a StatefulSet.
  ///
  /// - Parameter claims: those of the object's namespace, or of the namespace that the object is; otherwise all.
  static func claims(deletedWith object: Value, among claims: [VolumeClaimView], sets: [AnyObjectView])
    -> [VolumeClaimView]
  {
    let (uid, type): (String, GroupVersionKind?) = (AnyObjectView(object).uid, GroupVersionKind(of: object))
    if type?.group == "", type?.kind == "Namespace" { return claims }
    let isDefinition: Bool = type?.group == "apiextensions.k8s.io"
    func isDeleted(_ owner: OwnerReference) -> Bool {
      owner.uid == uid
        || isDefinition && owner.kind == object["spec"]["names"]["kind"].string
          && owner.apiVersion.hasPrefix("\(object["spec"]["group"].string ?? "")/")
    }
    let owned: Set<String> = Set(sets.filter { $0.ownerReferences.contains(where: isDeleted) }.map(\.uid))
    return claims.filter { $0.uid == uid || $0.ownerReferences.contains { isDeleted($0) || owned.contains($0.uid) } }
  }
}

extension VolumeView {
  fileprivate var provisioner: String? { annotations["pv.kubernetes.io/provisioned-by"].string }

  /// The node that has provisioned this volume as a directory.
  var localNode: String? {
    provisioner == StorageClassView.localProvisioner ? labels["kubernetes.io/hostname"].string : nil
  }
}
