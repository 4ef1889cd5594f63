import Crypto
import KubeAPI
import Primitives

/// Decides which nodes one CSI volume must be attached to or detached from.
///
/// ## The problem
/// A disk that two machines mount loses its data. It has to follow its pod all the same, also away from a dead node.
///
/// ## The design
/// A VolumeAttachment asks the driver's attacher to attach; its finalizer keeps it until the driver has detached.
/// Two lists in a node's status make a handshake with the kubelet:
///
/// | list | writer | rule |
/// |---|---|---|
/// | `volumesInUse` | the kubelet | lists a volume before it looks at the other list, and until it has unmounted |
/// | `volumesAttached` | this controller | the kubelet mounts only what is listed; the entry goes before the detach |
///
/// A node *holds* the volume while it has a VolumeAttachment in any state, or that entry. A volume without a `Many`
/// access mode goes to a node only when no other holds it. All this is in the API, so a new leader, or Kubernetes' own
/// controller, carries on from any step; only the timeout starts again.
///
/// Source: Kubernetes, "Node Shutdowns", forced storage detach on timeout.
struct AttachmentPlan {
  enum Limits {
    /// How long a node that isn't ready has to unmount. Kubernetes' value.
    static let unmountTimeout: Duration = .seconds(360)
    /// After this time, the pods get a warning that the attacher hasn't responded.
    static let attachTimeout: Duration = .seconds(120)
  }

  /// The volume's state on one node.
  struct Placement {
    /// Nil where the Node object is gone.
    var node: NodeView?
    /// The pods that need the volume there, each with the name of its PersistentVolume.
    var users: [(pod: PodView, volume: String)] = []
    var attachment: AnyObjectView?
    /// For how long `users` has been empty.
    var idleTime: Duration = .zero
  }

  enum Step: Equatable {
    case attach(volume: String)
    /// Add the entry to `volumesAttached`.
    case report
    /// Remove the `volumesAttached` entry, then the VolumeAttachment. `isForced`: the volume may still be mounted.
    case detach(isForced: Bool)
  }

  /// By node.
  private(set) var steps: [String: Step] = [:]
  /// Why pods wait.
  private(set) var warnings: [(pod: PodView, message: String)] = []
  /// The delay after which a timeout may change the plan without any event.
  private(set) var checkAgainAfter: Duration?

  /// - Parameters:
  ///   - placements: by node; all that need or hold the volume.
  ///   - isShared: whether several nodes may have the volume.
  ///   - forcesOnTimeout: false for `--disable-force-detach-on-timeout`.
  init(_ id: CSIVolumeID, placements: [String: Placement], isShared: Bool, forcesOnTimeout: Bool, now: Timestamp) {
    var reported = Set(placements.filter { $0.value.node?.hasAttached(id) == true }.keys)
    var holders = reported.union(placements.filter { $0.value.attachment != nil }.keys)
    for (name, place) in placements.sorted(by: { $0.key < $1.key }) where place.node?.isAttachManaged != false {
      guard let user = place.users.first, place.node != nil else {
        if reported.contains(name) || place.attachment?.isBeingDeleted == false {
          release(id, from: name, place, forcesOnTimeout)
        }
        continue
      }
      let isAttached = place.attachment.map(Self.isAttached) ?? false
      if isAttached, reported.contains(name) { continue }
      checkAgain(after: Limits.attachTimeout)
      // Two attachments exist only if a request arrived very late. Then the first to be reported wins.
      let rivals = isShared ? [] : (place.attachment == nil ? holders : reported).subtracting([name])
      if !rivals.isEmpty {
        let others = rivals.flatMap { placements[$0]?.users.map(\.pod) ?? [] }
        warnings += place.users.map {
          ($0.pod, "Multi-Attach error for volume \"\($0.volume)\" \(Self.conflict(of: $0.pod, with: others))")
        }
      } else if isAttached {
        steps[name] = .report
        reported.insert(name)
      } else if let attachment = place.attachment {
        guard let problem = Self.problem(of: attachment, id, now) else { continue }
        warnings += place.users.map { ($0.pod, "AttachVolume.Attach failed for volume \"\($0.volume)\" : \(problem)") }
      } else {
        steps[name] = .attach(volume: user.volume)
        holders.insert(name)
      }
    }
  }

  private mutating func release(_ id: CSIVolumeID, from name: String, _ place: Placement, _ forcesOnTimeout: Bool) {
    // Deleting a Node object doesn't stop its machine, so a missing node counts as one that has the volume mounted.
    if place.node?.hasInUse(id) == false {
      steps[name] = .detach(isForced: false)
    } else if place.node?.taints.contains(where: { $0["key"] == "node.kubernetes.io/out-of-service" }) == true {
      steps[name] = .detach(isForced: true)
    } else if forcesOnTimeout, place.node?.isReady != true {
      let left = Limits.unmountTimeout - place.idleTime
      if left > .zero { checkAgain(after: left) } else { steps[name] = .detach(isForced: true) }
    }
  }

  private mutating func checkAgain(after delay: Duration) { checkAgainAfter = min(checkAgainAfter ?? delay, delay) }

  /// The reason in a Multi-Attach error. It names no pods of other namespaces, which the event's reader may not be
  /// allowed to see.
  private static func conflict(of pod: PodView, with others: [PodView]) -> String {
    if others.isEmpty { return "Volume is already exclusively attached to one node and can't be attached to another" }
    let names = others.filter { $0.namespace == pod.namespace }.map(\.name).sorted()
    var parts = names.isEmpty ? [] : ["pod(s) " + names.joined(separator: ", ")]
    if others.count > names.count { parts.append("\(others.count - names.count) pod(s) in different namespaces") }
    return "Volume is already used by " + parts.joined(separator: " and ")
  }

  private static func problem(of attachment: AnyObjectView, _ id: CSIVolumeID, _ now: Timestamp) -> String? {
    if attachment.isBeingDeleted { return "volume attachment is being deleted" }
    if let message = attachment.object["status"]["attachError"]["message"].string { return message }
    guard now.since(attachment.creationTime ?? now) >= Limits.attachTimeout else { return nil }
    return "timed out waiting for external-attacher of \(id.driver) CSI driver to attach volume \(id.handle)"
  }

  static func isAttached(_ attachment: AnyObjectView) -> Bool {
    attachment.object["status"]["attached"] == true && !attachment.isBeingDeleted
  }

  /// The VolumeAttachment's name. Kubelets compute it too.
  static func name(of id: CSIVolumeID, on node: String) -> String {
    SHA256.hash(data: Array((id.handle + id.driver + node).utf8))
      .reduce("csi-") { $0 + ($1 < 16 ? "0" : "") + String($1, radix: 16) }
  }

  /// Whether a pod's containers run on a node, or still may.
  static func needsVolumes(_ pod: PodView) -> Bool {
    if pod.nodeName.isEmpty || pod.isFinished { return false }
    return !pod.isBeingDeleted
      || ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"].contains { list in
        pod.object["status"][list].elements.contains { !$0["state"].has("terminated") && !$0["state"].has("waiting") }
      }
  }
}

extension NodeView {
  /// Whether the kubelet leaves attaching to the controller, and keeps `volumesInUse`.
  var isAttachManaged: Bool { annotations.has("volumes.kubernetes.io/controller-managed-attach-detach") }
  var volumesAttached: [String] { object["status"]["volumesAttached"].elements.compactMap { $0["name"].string } }
  var volumesInUse: [String] { object["status"]["volumesInUse"].strings }

  func hasAttached(_ id: CSIVolumeID) -> Bool { volumesAttached.contains(id.description) }
  func hasInUse(_ id: CSIVolumeID) -> Bool { volumesInUse.contains(id.description) }
}
