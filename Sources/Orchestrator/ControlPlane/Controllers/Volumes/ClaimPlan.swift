import KubeAPI
import Primitives

/// Which volume a claim gets.
///
/// Among the free volumes of its class that have its access modes, labels and size, it takes one with the fewest access
/// modes, and of those the smallest. Where there is none, the class's provisioner is asked to make one. With
/// `WaitForFirstConsumer` only the scheduler chooses: it reserves a volume, or names a node for the provisioner.
/// Source: Kubernetes, "Persistent Volumes", "Storage Classes".
public enum ClaimPlan: Sendable, Equatable {
  /// The claim and this volume are each other's.
  case bind(volume: String)
  /// Ask this provisioner for a volume.
  case provision(by: String)
  case wait(Notice)
  /// The claim's volume is gone, or another claim's.
  case lost(Notice)

  /// What to tell whoever looks at the claim.
  public typealias Notice = PlanEvent

  /// What to say on a claim that waits; nil for one that doesn't.
  var notice: Notice? {
    switch self {
    case .bind, .lost: nil
    case .provision(let provisioner):
      .normal(
        "ExternalProvisioning",
        "Waiting for a volume to be created either by the external provisioner '\(provisioner)' or "
          + "manually by the system administrator. If volume creation is delayed, please verify that the "
          + "provisioner is running and correctly registered.")
    case .wait(let notice): notice
    }
  }

  /// - Parameters:
  ///   - volumes: the one that the claim names; or else all of its class.
  ///   - node: where the claim's pod goes, if that is known.
  ///   - pods: those that use the claim.
  public static func decide(
    _ claim: VolumeClaimView, volumes: [VolumeView], storageClass: StorageClassView?, node: NodeView?,
    pods: [PodView] = []
  ) -> ClaimPlan {
    if !claim.volumeName.isEmpty { return keep(claim, volumes.first { $0.name == claim.volumeName }) }
    // A copy of a bound claim must not silently get an empty volume.
    if claim.wasBound {
      return .lost(
        .warning("ClaimLost", "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!"))
    }
    if let own = volumes.first(where: { claim.isNamed(by: $0.claim) && mismatch($0, for: claim) == nil }) {
      return .bind(volume: own.name)
    }
    if storageClass?.waitsForConsumer == true {
      return claim.selectedNode == nil ? .wait(notice(ofWaitFor: pods)) : provision(claim, storageClass)
    }
    let free = volumes.filter { volume in
      volume.fits(claim) && (node.map { volume.isReachable(from: $0) } ?? true)
    }
    func rank(_ volume: VolumeView) -> (Int, Quantity, String) {
      (Set(volume.object["spec"]["accessModes"].strings).count, volume.capacity, volume.name)
    }
    if let best = free.min(by: { rank($0) < rank($1) }) { return .bind(volume: best.name) }
    return provision(claim, storageClass)
  }

  private static func notice(ofWaitFor pods: [PodView]) -> Notice {
    let names: [String] = pods.filter { $0.nodeName.isEmpty && !$0.isFinished && !$0.isBeingDeleted }.map(\.name)
    if names.isEmpty {
      return .normal("WaitForFirstConsumer", "waiting for first consumer to be created before binding")
    }
    let noun: String = names.count == 1 ? "pod" : "pods"
    return .normal("WaitForPodScheduled", "waiting for \(noun) \(names.joined(separator: ",")) to be scheduled")
  }

  /// A claim that names its volume, because it has got it or because its author wants no other.
  private static func keep(_ claim: VolumeClaimView, _ volume: VolumeView?) -> ClaimPlan {
    guard let volume else {
      return claim.wasBound
        ? .lost(.warning("ClaimLost", "Bound claim has lost its PersistentVolume. Data on the volume is lost!"))
        : .wait(.normal("FailedBinding", "volume \"\(claim.volumeName)\" that the claim names does not exist"))
    }
    if volume.claim.isNull, !claim.isBound, let why = mismatch(volume, for: claim) {
      return .wait(.warning("VolumeMismatch", "Cannot bind to requested volume \"\(volume.name)\": \(why)"))
    }
    if volume.claim.isNull || claim.isNamed(by: volume.claim) { return .bind(volume: volume.name) }
    return claim.wasBound
      ? .lost(.warning("ClaimMisbound", "Two claims are bound to the same volume, this one is bound incorrectly"))
      : .wait(.warning("FailedBinding", "volume \"\(volume.name)\" already bound to a different claim."))
  }

  /// Why a claim can't have a volume.
  static func mismatch(_ volume: VolumeView, for claim: VolumeClaimView) -> String? {
    let isRecreated: Bool = claim.object["status"]["phase"] == "Lost" && claim.wasBound
    return volume.mismatch(for: claim, isRecreated: isRecreated)
  }

  /// Whether a deleted claim has to wait for a pod. A pod that has finished counts until it is gone.
  static func isHeld(_ claim: VolumeClaimView, by pod: PodView) -> Bool {
    let isOwner = claim.controllerUID == pod.uid
    // A pod that is deleted in the foreground waits for the claims that it owns.
    if pod.nodeName.isEmpty || isOwner && pod.waitsOnlyForFinalizers { return false }
    return pod.claims.contains { $0.claim == claim.name && (isOwner || !$0.isOwn) }
  }

  /// The event for a claim whose request has grown; nil if its volume was large enough already.
  static func notice(ofExpanding claim: VolumeClaimView, on volume: VolumeView?) -> Notice? {
    guard claim.isBound, claim.size > claim.object["status"]["capacity"]["storage"].quantity ?? .zero else {
      return nil
    }
    return volume?.isLocalDirectory == true
      ? .warning("VolumeResizeFailed", "local volumes can't be expanded: their size is not enforced")
      : .normal("ExternalExpanding", "waiting for an external controller to expand this PVC")
  }

  /// The class for a waiting claim that was made while there was no default one: the newest default.
  static func lateDefault(for claim: VolumeClaimView, among classes: [StorageClassView]) -> String? {
    guard claim.takesDefaultClass, claim.volumeName.isEmpty else { return nil }
    return classes.filter(\.isDefault).max {
      ($0.creationTime ?? .distantPast, $1.name) < ($1.creationTime ?? .distantPast, $0.name)
    }?.name
  }

  private static func provision(
    _ claim: VolumeClaimView, _ storageClass: StorageClassView?
  ) -> ClaimPlan {
    if claim.className.isEmpty {
      return .wait(
        .normal("FailedBinding", "no persistent volumes available for this claim and no storage class is set"))
    }
    guard let storageClass else {
      return .wait(.warning("ProvisioningFailed", "storageclass.storage.k8s.io \"\(claim.className)\" not found"))
    }
    // The prefix belongs to in-tree plug-ins, for which no external provisioner would answer.
    guard !storageClass.provisioner.hasPrefix("kubernetes.io/") else {
      return .wait(.warning("ProvisioningFailed", "no volume plugin matched name: \(storageClass.provisioner)"))
    }
    if storageClass.provisioner == StorageClassView.localProvisioner, claim.selectedNode == nil {
      return .wait(
        .warning(
          "ProvisioningFailed",
          "local volumes are made on their pod's node: StorageClass \"\(storageClass.name)\" needs "
            + "volumeBindingMode WaitForFirstConsumer"))
    }
    return .provision(by: storageClass.provisioner)
  }

  /// A claim's status in this phase; conditions are others' to set, and stay.
  ///
  /// A claim takes the capacity of its volume when it gets that. From then on whoever resizes it says how much it has:
  /// the volume grows first, and the file system on it later.
  static func status(of claim: VolumeClaimView, phase: String, volume: VolumeView?) -> Value {
    var status = claim.object["status"]
    let spec = volume?.object["spec"] ?? .null
    status["accessModes"] = spec["accessModes"]
    if volume == nil || status["phase"].string != phase {
      status["capacity"] = spec["capacity"]
      // The volume's earlier claim left an expansion unfinished. The smaller size makes the node grow the file system.
      if let size: Quantity = volume?.annotations["volume.alpha.kubernetes.io/pre-resize-capacity"].quantity {
        status["capacity"]["storage"] = Value(size)
      }
    }
    // Later changes are the resizer's to report, too.
    if volume == nil || status["phase"] == "Pending" {
      status["currentVolumeAttributesClassName"] = spec["volumeAttributesClassName"]
    }
    status["phase"] = Value(phase)
    return status
  }
}

extension PodView {
  /// Whether its node has finished deleting it, or was passed over by force.
  var waitsOnlyForFinalizers: Bool { isBeingDeleted && object["metadata"]["deletionGracePeriodSeconds"].integer == 0 }
}

extension VolumeClaimView {
  static let bindCompletedKey: String = "pv.kubernetes.io/bind-completed"

  /// Whether the claim has had a volume. The annotation outlasts a backup and restore, and the phase doesn't.
  var wasBound: Bool { annotations.has(Self.bindCompletedKey) || isBound && !volumeName.isEmpty }
}
