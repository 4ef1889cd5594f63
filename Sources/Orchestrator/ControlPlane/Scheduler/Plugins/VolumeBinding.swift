import KubeAPI

/// What the scheduler knows of the storage that a pod wants.
public struct PodStorage: Sendable {
  /// The claims of the pod's namespace that it names, those that there are.
  public var claims: [VolumeClaimView]
  /// The volumes that these have got, and the free ones of classes that wait for a pod.
  public var volumes: [VolumeView]
  public var classes: [StorageClassView]
  /// Nil if the free volumes are among `volumes`.
  var free: FreeVolumes?
  public var catalog: StorageCatalog = Self.emptyCatalog

  private static let emptyCatalog: StorageCatalog = StorageCatalog()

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
  ///   - volumesOfClass: at least those of a class that are free or kept for the pod's claims.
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
      if kind.waitsForConsumer, found.volumeName.isEmpty {
        volumes += volumesOfClass(found.className).map(VolumeView.init)
      }
    }
  }
}

/// Which nodes a pod's volumes allow.
///
/// A claim that has its volume binds the pod to the nodes from which that can be reached. One whose class waits for the
/// pod takes a free volume at the node, another for each claim, or else needs one made there (`VolumeProvisioning`).
/// Any other claim without a volume keeps the pod waiting. Source: Kubernetes, "Storage Classes", volume binding mode.
struct VolumeBinding {
  /// A claim that must find a volume at the pod's node.
  private final class Choice {
    let claim: VolumeClaimView
    let name: String
    let className: String
    /// The volume that names the claim, or is about to.
    let reserved: VolumeView?
    let provisioning: VolumeProvisioning
    /// By `FreeVolumes.Entry.traits`; nil for a claim with a selector.
    private var answers: [String: Bool]?

    init(_ claim: VolumeClaimView, _ kind: StorageClassView, _ storage: PodStorage, assumed: VolumeView?) {
      (self.claim, name, className) = (claim, claim.name, claim.className)
      // The volume controller refuses a reserved volume that doesn't fit, so a pod would wait for it in vain.
      let naming: [VolumeView] = storage.volumes.filter {
        claim.isNamed(by: $0.claim) && $0.mismatch(for: claim) == nil
      }
      reserved = naming.min { ($0.capacity, $0.name) < ($1.capacity, $1.name) } ?? assumed
      provisioning = VolumeProvisioning(claim, kind, storage.catalog)
      answers = claim.object["spec"]["selector"].isNull ? [:] : nil
    }

    func accepts(_ entry: FreeVolumes.Entry) -> Bool {
      if let known: Bool = answers?[entry.traits] { return known }
      let fits: Bool = entry.volume.fits(claim)
      answers?[entry.traits] = fits
      return fits
    }
  }

  /// What keeps the pod from every node, in Kubernetes' words; nil if nothing does.
  private(set) var obstacle: String?
  /// Whether another pod has one of its ReadWriteOncePod claims.
  private(set) var isClaimTaken: Bool = false
  /// Volumes that the pod has got.
  private var own: [VolumeView] = []
  /// Those that want least come first.
  private var choices: [Choice] = []
  private let free: FreeVolumes
  private let assumed: [String: String]
  private let podUID: String
  /// Nodes where volumes of the pod are being made already.
  private var chosen: Set<String> = []

  init(_ pod: PodView, _ snapshot: ClusterSnapshot) {
    let storage = snapshot.storage
    (free, assumed, podUID) = (storage.free ?? FreeVolumes(storage.volumes), snapshot.assumedVolumes, pod.uid)
    // A claim that is missing or unusable is reported before one that only has to wait.
    var delay: String?
    for (_, name, isOwn) in pod.claims where obstacle == nil {
      guard let claim = storage.claims.first(where: { $0.name == name }) else {
        obstacle =
          isOwn
          ? "waiting for ephemeral volume controller to create the persistentvolumeclaim \"\(name)\""
          : "persistentvolumeclaim \"\(name)\" not found"
        continue
      }
      if claim.isForOnePod, snapshot.isUsed(claim, byOthersThan: pod) { isClaimTaken = true }
      if isOwn, let why = pod.objection(toOwn: claim) {
        obstacle = why
      } else if claim.isBeingDeleted {
        obstacle = "persistentvolumeclaim \"\(name)\" is being deleted"
      } else if claim.object["status"]["phase"] == "Lost" {
        obstacle = "persistentvolumeclaim \"\(name)\" bound to non-existent persistentvolume \"\(claim.volumeName)\""
      } else if claim.isBound {
        if let volume = storage.volumes.first(where: { $0.name == claim.volumeName }) {
          own.append(volume)
        } else {
          delay = delay ?? "persistentvolume \"\(claim.volumeName)\" not found"
        }
      } else if let kind = storage.classes.first(where: { $0.name == claim.className }), kind.waitsForConsumer,
        claim.volumeName.isEmpty
      {
        // Pods that share the claim follow the decision for the first, which the cache may not show yet.
        let earlier: (node: String, volume: String?)? = snapshot.assumption(about: claim)
        if let node = earlier?.volume == nil ? earlier?.node ?? claim.selectedNode : claim.selectedNode,
          snapshot.node(named: node) != nil
        {
          chosen.insert(node)
          if kind.provisioner != StorageClassView.noProvisioner { continue }
        }
        if choices.contains(where: { $0.claim.name == name }) { continue }
        choices.append(Choice(claim, kind, storage, assumed: earlier?.volume.flatMap(free.volume)))
      } else {
        delay = "pod has unbound immediate PersistentVolumeClaims"
      }
    }
    obstacle = obstacle ?? delay
    choices.sort { ($0.claim.size, $0.claim.name) < ($1.claim.size, $1.claim.name) }
  }

  /// The existing volume that each claim gets at a node, by the claim's name: the smallest that is left. With a reason
  /// where a claim finds none, and none can be made.
  func picks(at node: NodeView) -> (volumes: [String: String], reason: String?) {
    var picks: [String: String] = [:]
    for choice in choices {
      func suits(_ entry: FreeVolumes.Entry) -> Bool {
        (assumed[entry.name] ?? podUID) == podUID && !picks.values.contains(entry.name) && choice.accepts(entry)
      }
      if let own: VolumeView = choice.reserved {
        guard own.isReachable(from: node) else { return ([:], VolumeProvisioning.noVolumeReason) }
        picks[choice.name] = own.name
      } else if let entry: FreeVolumes.Entry = free.smallest(of: choice.className, at: node, where: suits) {
        picks[choice.name] = entry.name
      } else if let reason = choice.provisioning.reason(against: node) {
        return ([:], reason)
      }
    }
    return (picks, nil)
  }

  /// Whether any claim has yet to find its volume.
  var scores: Bool { !choices.isEmpty }

  /// The percentage of a node's storage that the pod's claims leave free, averaged over their classes. That storage is
  /// the existing volumes that the claims get; if they get none, it is the capacity that their drivers publish.
  func score(of node: NodeView) -> Int64 {
    let picks: [String: String] = picks(at: node).volumes
    var classes: [String: (requested: Quantity, capacity: Quantity)] = [:]
    for choice in choices {
      var sums: (requested: Quantity, capacity: Quantity) = classes[choice.className] ?? (.zero, .zero)
      if let volume: VolumeView = picks[choice.name].flatMap({ choice.reserved ?? free.volume(named: $0) }) {
        sums.capacity += volume.capacity
      } else if picks.isEmpty, let capacity: Quantity = choice.provisioning.capacity(at: node) {
        sums.capacity = capacity
      } else {
        continue
      }
      classes[choice.className] = (sums.requested + choice.claim.size, sums.capacity)
    }
    let total: Int = classes.values.reduce(0) { total, sums in
      let (requested, capacity): (Int128, Int128) = (Int128(sums.requested.value), Int128(sums.capacity.value))
      return total + (0 <= requested && requested < capacity ? 100 - Int(100 * requested / capacity) : 0)
    }
    return classes.isEmpty ? 0 : Int64((2 * total + classes.count) / (2 * classes.count))
  }

  /// Those of the volumes that the pod has got.
  var nodeAffinities: [Value] { own.map { $0.object["spec"]["nodeAffinity"]["required"] } }

  var filters: Bool { obstacle != nil || !own.isEmpty || !choices.isEmpty || !chosen.isEmpty }

  /// The reasons that storage gives against a node: one for the bound claims, and one for the others.
  func reasons(against node: NodeView) -> [String] {
    if let obstacle { return [obstacle] }
    var reasons: [String] = []
    if !own.allSatisfy({ $0.isReachable(from: node) }) {
      reasons.append("node(s) didn't match PersistentVolume's node affinity")
    }
    if !chosen.isEmpty, chosen != [node.name] { return reasons + [VolumeProvisioning.noVolumeReason] }
    if let reason: String = picks(at: node).reason { reasons.append(reason) }
    return !reasons.isEmpty || own.allSatisfy { Self.isInZone(node, of: $0) }
      ? reasons : ["node(s) had no available volume zone"]
  }

  /// Older volumes name their zones and regions in labels, several as `a__b`. A node without such labels takes all.
  private static func isInZone(_ node: NodeView, of volume: VolumeView) -> Bool {
    if volume.labels.isEmpty { return true }
    var places: [(wanted: String?, own: String?)] = []
    for level in ["zone", "region"] {
      let stable: String = "topology.kubernetes.io/\(level)"
      for key in [stable, "failure-domain.beta.kubernetes.io/\(level)"] {
        places.append((volume.labels[key].string, node.labels[key].string ?? node.labels[stable].string))
      }
    }
    return places.allSatisfy { $0.own == nil }
      || places.allSatisfy { wanted, own in
        let names: [String] = (wanted ?? "").split(separator: "__", omittingEmptySubsequences: false).map(String.init)
        // An absent or malformed label restricts nothing.
        return names.contains { $0.isEmpty || $0 == own }
      }
  }
}
