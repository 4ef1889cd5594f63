import KubeAPI

/// The place where a PersistentVolume's files are. Several PersistentVolumes, under any names, may lead to one place.
struct VolumeStorage: Equatable, Sendable {
  /// The fields of a volume's spec that don't say where it is.
  private static let settings: Set<String> = [
    "accessModes", "capacity", "claimRef", "mountOptions", "nodeAffinity", "persistentVolumeReclaimPolicy",
    "storageClassName", "volumeAttributesClassName", "volumeMode",
  ]

  /// The server or the driver's volume, and then the folders on it. A place holds all whose paths begin with its own.
  let path: [String]
  /// The nodes whose disks the path is on; nil if it may be any, or none.
  private let nodes: Set<String>?

  init(_ volume: VolumeView) {
    func folders(_ path: String) -> [String] { path.split(separator: "/").filter { $0 != "." }.map(String.init) }
    let spec: Value = volume.object["spec"]
    if let local = spec["local"]["path"].string ?? spec["hostPath"]["path"].string {
      (path, nodes) = (["node"] + folders(local), Self.nodes(in: spec["nodeAffinity"]))
    } else if let server = spec["nfs"]["server"].string {
      (path, nodes) = (["nfs " + server.lowercased()] + folders(spec["nfs"]["path"].string ?? ""), nil)
    } else if let id = CSIVolumeID(volume) {
      (path, nodes) = ([id.description], nil)
    } else {
      let source: String? = spec.members.first { !Self.settings.contains($0.key) }.map { member in
        var fields: Value = member.value
        for key in ["readOnly", "fsType"] { fields.remove(key) }
        return member.key + fields.jsonString
      }
      (path, nodes) = ([source ?? "volume " + volume.name], nil)
    }
  }

  private static func nodes(in affinity: Value) -> Set<String>? {
    let terms: [[String]] = affinity["required"]["nodeSelectorTerms"].elements.map { term in
      (term["matchExpressions"].elements + term["matchFields"].elements).first {
        ["kubernetes.io/hostname", "metadata.name"].contains($0["key"].string ?? "") && $0["operator"] == "In"
      }?["values"].strings ?? []
    }
    return terms.isEmpty || terms.contains(where: \.isEmpty) ? nil : Set(terms.joined())
  }

  /// Whether one place may be the other, or hold it.
  func overlaps(_ other: VolumeStorage) -> Bool {
    guard zip(path, other.path).allSatisfy({ $0 == $1 }) else { return false }
    guard let nodes, let others = other.nodes else { return true }
    return !nodes.isDisjoint(with: others)
  }
}

extension VolumeView {
  private var provisioner: String? { annotations["pv.kubernetes.io/provisioned-by"].string }

  var reclaimPolicy: String { object["spec"]["persistentVolumeReclaimPolicy"].string ?? "Retain" }

  /// The claim that `claimRef` names, as `NAMESPACE/NAME`.
  var claimKey: String? { claim["name"].string.map { "\(claim["namespace"].string ?? "")/\($0)" } }

  /// Nil for a volume that is free, or only reserved.
  var claimUID: String? { claim["uid"].isEmpty ? nil : claim["uid"].string }

  /// Whether the volume has a claim, and that claim isn't known to be gone.
  var isClaimed: Bool { claimUID != nil && !["Released", "Failed"].contains(object["status"]["phase"].string ?? "") }

  /// The node that has provisioned this volume.
  var localNode: String? {
    provisioner == StorageClassView.localProvisioner ? labels["kubernetes.io/hostname"].string : nil
  }

  /// The node whose trash gets this volume's directory once it is released.
  var trashNode: String? { reclaimPolicy == "Delete" ? localNode : nil }

  /// The external provisioner that erases this volume once it is released. Nothing erases a static volume.
  var eraser: String? {
    guard reclaimPolicy == "Delete", let provisioner, provisioner != StorageClassView.localProvisioner,
      !provisioner.hasPrefix("kubernetes.io/")
    else { return nil }
    return provisioner
  }
}
