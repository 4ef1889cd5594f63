import KubeAPI
import KubeClient

/// The phase of a volume. Source: Kubernetes, "Persistent Volumes", phase.
public enum VolumePhase: String, Sendable {
  case available = "Available"
  case bound = "Bound"
  /// Its claim is gone; what is on it isn't.
  case released = "Released"
  /// The volume is released, and its reclaim policy can't be carried out.
  case failed = "Failed"

  /// - Parameter claim: the claim of the name that the volume's `claimRef` has, if there is one.
  public static func decide(_ volume: VolumeView, claim: VolumeClaimView?) -> VolumePhase {
    if volume.claim.isNull { return .available }
    let known: Value = volume.object["status"]["phase"]
    let unused: VolumePhase = known == "Failed" || VolumePlan.reclaimFailure(of: volume) != nil ? .failed : .released
    guard let claim, claim.isNamed(by: volume.claim) else {
      // Without a uid it is kept for a claim that is still to come.
      return volume.claim["uid"].isEmpty ? .available : unused
    }
    if claim.volumeName == volume.name { return .bound }
    if volume.claim["uid"].isEmpty { return .available }
    // The cached claim may be older than the binding.
    if claim.volumeName.isEmpty { return known == "Bound" ? .bound : .available }
    // It was made for a claim that has got another meanwhile: its provisioner deletes it.
    let isSurplus = volume.provisioner != nil && volume.object["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
    return isSurplus ? unused : .available
  }
}

/// What becomes of a volume that its claim doesn't use.
enum VolumePlan {
  /// Marks a `claimRef` or `volumeName` that no user has written.
  static let boundByControllerKey: String = "pv.kubernetes.io/bound-by-controller"

  /// The volume without its tie to a claim that has got another volume; nil if there is none to undo. A user's
  /// reservation stays for the next claim of that name.
  static func unbound(_ volume: VolumeView, from claim: VolumeClaimView?) -> VolumeView? {
    guard let claim, !claim.volumeName.isEmpty, volume.claim["uid"].string == claim.uid,
      VolumePhase.decide(volume, claim: claim) == .available
    else { return nil }
    var freed: Value = volume.object
    if volume.annotations.has(boundByControllerKey) {
      freed["spec"].remove("claimRef")
      freed["metadata"]["annotations"].remove(boundByControllerKey)
    } else {
      freed["spec"]["claimRef"].remove("uid")
    }
    return VolumeView(freed)
  }

  /// Why nothing will reclaim a released volume as its policy asks. The controllers themselves erase no data.
  static func reclaimFailure(of volume: VolumeView) -> ClaimPlan.Notice? {
    if volume.annotations.has("pv.kubernetes.io/migrated-to") { return nil }
    let policy: Value = volume.object["spec"]["persistentVolumeReclaimPolicy"]
    if policy == "Recycle" { return .warning("VolumeFailedRecycle", "No recycler plugin found for the volume!") }
    let hasDeleter: Bool =
      volume.provisioner.map { !$0.hasPrefix("kubernetes.io/") } ?? volume.object["spec"].has("csi")
    if policy != "Delete" || hasDeleter { return nil }
    return .warning(
      "VolumeFailedDelete",
      "error getting deleter volume plugin for volume \"\(volume.name)\": no deletable volume plugin matched")
  }
}

extension VolumeView {
  fileprivate var provisioner: String? { annotations["pv.kubernetes.io/provisioned-by"].string }

  /// Whether a node's own provisioner has made it.
  var isLocalDirectory: Bool { provisioner == StorageClassView.localProvisioner }

  /// The claim that `claimRef` names; empty for none.
  var claimKey: ObjectKey { ObjectKey(namespace: claim["namespace"].string ?? "", name: claim["name"].string ?? "") }
}
