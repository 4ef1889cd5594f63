import KubeAPI

/// What the scheduler knows of the storage that a pod wants.
public struct PodStorage: Sendable {
  /// The claims of the pod's namespace that it names, those that there are.
  public var claims: [VolumeClaimView]
  /// The volumes that these have got, and the free ones of classes for which nobody makes any.
  public var volumes: [VolumeView]
  public var classes: [StorageClassView]

  public init(claims: [VolumeClaimView] = [], volumes: [VolumeView] = [], classes: [StorageClassView] = []) {
    self.claims = claims
    self.volumes = volumes
    self.classes = classes
  }

  /// Picks what concerns a pod.
  ///
  /// - Parameters:
  ///   - claim: finds a claim of the pod's namespace by its name.
  ///   - volume: finds a volume by its name.
  ///   - volumesOfClass: all volumes of a class.
  public init(
    of pod: PodView, claim: (String) -> Value?, volume: (String) -> Value?,
    volumesOfClass: (String) -> [Value], storageClass: (String) -> Value?
  ) {
    self.init()
    for (_, name, _) in pod.claims {
      guard let found = claim(name).map(VolumeClaimView.init) else { continue }
      claims.append(found)
      if let own = volume(found.volumeName) { volumes.append(VolumeView(own)) }
      guard let kind = storageClass(found.className).map(StorageClassView.init) else { continue }
      classes.append(kind)
      if kind.provisioner == StorageClassView.noProvisioner, found.volumeName.isEmpty {
        volumes += volumesOfClass(found.className).map(VolumeView.init)
      }
    }
  }
}

/// Which nodes a pod's volumes allow.
///
/// A claim that has its volume binds the pod to the nodes from which that can be reached. One whose class waits for the
/// pod goes wherever the pod goes; only where nobody makes volumes, one must be there already, and another for each
/// claim. Any other claim without a volume keeps the pod waiting. Source: Kubernetes, "Storage Classes", volume binding
/// mode.
struct VolumeBinding {
  /// What keeps the pod from every node, in Kubernetes' words; nil if nothing does.
  private(set) var obstacle: String?
  /// Volumes that the pod has got.
  private var own: [VolumeView] = []
  /// The claims that must find a volume at their node, those that want least first, and what would do for each.
  private var choices: [(claim: VolumeClaimView, volumes: [VolumeView])] = []
  /// Nodes where volumes of the pod are being made already.
  private var chosen: Set<String> = []

  init(_ pod: PodView, _ snapshot: ClusterSnapshot) {
    let storage = snapshot.storage
    for (_, name, isOwn) in pod.claims where obstacle == nil {
      guard let claim = storage.claims.first(where: { $0.name == name }) else {
        obstacle =
          isOwn
          ? "waiting for ephemeral volume controller to create the persistentvolumeclaim \"\(name)\""
          : "persistentvolumeclaim \"\(name)\" not found"
        continue
      }
      if isOwn, let why = pod.objection(toOwn: claim) {
        obstacle = why
      } else if claim.isForOnePod, snapshot.isUsed(claim, byOthersThan: pod) {
        obstacle =
          "node has pod using PersistentVolumeClaim with the same name and ReadWriteOncePod access mode"
      } else if claim.isBeingDeleted {
        obstacle = "persistentvolumeclaim \"\(name)\" is being deleted"
      } else if claim.isBound || claim.object["status"]["phase"] == "Lost" {
        if claim.isBound, let volume = storage.volumes.first(where: { $0.name == claim.volumeName }) {
          own.append(volume)
        } else {
          obstacle =
            "persistentvolumeclaim \"\(name)\" bound to non-existent persistentvolume \"\(claim.volumeName)\""
        }
      } else if let kind = storage.classes.first(where: { $0.name == claim.className }), kind.waitsForConsumer {
        if let node = claim.selectedNode, snapshot.node(named: node) != nil { chosen.insert(node) }
        if kind.provisioner == StorageClassView.noProvisioner {
          let volumes = storage.volumes.filter {
            claim.isNamed(by: $0.claim) || $0.fits(claim) && !snapshot.isAssumed($0, forOthersThan: pod)
          }
          choices.append((claim, volumes.sorted { ($0.capacity, $0.name) < ($1.capacity, $1.name) }))
        }
      } else {
        obstacle = "pod has unbound immediate PersistentVolumeClaims"
      }
    }
    choices.sort { ($0.claim.size, $0.claim.name) < ($1.claim.size, $1.claim.name) }
  }

  /// The volume that each claim gets at a node which has to find one there, by the claim's name: the smallest that is
  /// left. Nil where one finds none.
  func picks(at node: NodeView) -> [String: VolumeView]? {
    var picks: [String: VolumeView] = [:]
    var taken: Set<String> = []
    for (claim, volumes) in choices {
      let own = volumes.first { claim.isNamed(by: $0.claim) }
      guard
        let pick = own.map({ $0.isReachable(from: node) ? $0 : nil })
          ?? volumes.first(where: { !taken.contains($0.name) && $0.isReachable(from: node) })
      else { return nil }
      taken.insert(pick.name)
      picks[claim.name] = pick
    }
    return picks
  }

  var filters: Bool { obstacle != nil || !own.isEmpty || !choices.isEmpty || !chosen.isEmpty }

  /// The reason that storage gives against a node; nil if there is none.
  func reason(against node: NodeView) -> String? {
    if let obstacle { return obstacle }
    if !own.allSatisfy({ $0.isReachable(from: node) }) || !chosen.isEmpty && chosen != [node.name] {
      return "node(s) had volume node affinity conflict"
    }
    return picks(at: node) == nil ? "node(s) didn't find available persistent volumes to bind" : nil
  }
}
