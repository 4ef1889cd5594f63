import KubeAPI

/// The PersistentVolumes that nodes provision as directories of their own.
enum NodeVolume {
  static let hostKey: String = "kubernetes.io/hostname"

  /// The node selected to provision a claim's volume; nil if there is none.
  static func provisioner(ofClaim object: Value) -> String? {
    let claim = VolumeClaimView(object)
    return claim.annotations[VolumeClaimView.provisionerKey].string == StorageClassView.localProvisioner
      ? claim.selectedNode : nil
  }

  /// The node that has made a volume; nil for an administrator's, or another provisioner's.
  static func provisioner(ofVolume volume: Value) -> String? {
    let metadata: Value = volume["metadata"]
    guard volume["spec"].has("local"),
      metadata["annotations"]["pv.kubernetes.io/provisioned-by"].string == StorageClassView.localProvisioner
    else { return nil }
    return metadata["labels"][hostKey].string
  }

  /// The requirement that a node's new volume violates; nil if the node may create the volume.
  ///
  /// The node affinity protects the other machines: without it, their pods would mount the path. Only the node knows
  /// its data directory, so only the path's suffix is checked.
  static func unmetRule(of volume: Value, by node: String, for claim: VolumeClaimView) -> String? {
    let spec: Value = volume["spec"]
    let name: String = "pvc-\(claim.uid)"
    let term: Value = ["matchExpressions": [["key": Value(hostKey), "operator": "In", "values": [Value(node)]]]]
    if spec["nodeAffinity"] != ["required": ["nodeSelectorTerms": [term]]] {
      return "whose nodeAffinity is \(hostKey) in (\(node))"
    }
    if volume["metadata"]["name"].string != name || spec["claimRef"]["uid"].string != claim.uid {
      return "that have their claim's UID in claimRef and the name pvc-UID"
    }
    if spec["local"]["path"].string?.hasSuffix("/volumes/\(name)") != true || spec["volumeMode"] == "Block" {
      return "whose local path ends in /volumes/\(name) and whose volumeMode is not Block"
    }
    return VolumeView(volume).className == claim.className ? nil : "of their claim's storage class"
  }
}
