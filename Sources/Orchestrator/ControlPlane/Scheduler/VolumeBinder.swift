import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Synchronization

/// Gets a pod its volumes once it has a node, and before it is bound: the PreBind step of `VolumeBinding`.
final class VolumeBinder: Sendable {
  /// The state of binding a pod's volumes.
  enum Progress: Equatable {
    case ready, underWay
    /// The decision was outdated. The next one says what the pod lacks.
    case impossible
    /// With the cause, in Kubernetes' words.
    case failed(String)
  }

  private struct State {
    /// By pod uid: the free volume picked for each claim (volume names by claim name), and the time of that decision.
    var assumed: [String: (volumes: [String: String], at: MonotonicTime)] = [:]
    /// By uid, the claims that were annotated with a selected node for provisioning: the revision of that write, and the
    /// uid of the pod that it was for.
    var sent: [String: (revision: Int64, pod: String)] = [:]
    var free: FreeVolumes = FreeVolumes()
  }

  /// Volumes by their claim's key; other kinds by `StorageCatalog.group`.
  private static let byGroup: String = "group"
  /// The informers, which the caller must run.
  let informers: [Informer]
  private let catalog: StorageCatalog
  private let client: APIClient
  private let timeout: Duration
  private let claims: Informer
  private let volumes: Informer
  private let storageClasses: Informer
  private let state = Mutex(State())

  /// - Parameter timeout: how long a pod waits for its volumes.
  init(client: APIClient, timeout: Duration, log: Logger) {
    self.client = client
    self.timeout = timeout
    claims = Informer(.volumeClaims, client: client, log: log)
    volumes = Informer(.volumes, client: client, log: log)
    storageClasses = Informer(.storageClasses, client: client, log: log)
    volumes.addIndex(Self.byGroup) { Self.claimKey(ofVolume: $0).map { [$0] } ?? [] }
    var byType: [ResourceType: Informer] = [.volumeClaims: claims, .volumes: volumes, .storageClasses: storageClasses]
    for type in StorageCatalog.types where byType[type] == nil {
      byType[type] = Informer(type, client: client, log: log)
      byType[type]?.addIndex(Self.byGroup) { [StorageCatalog.group(of: $0)] }
    }
    informers = Array(byType.values)
    catalog = StorageCatalog(
      find: { [byType] in byType[$0]?.get($1) },
      list: { [byType] in byType[$0]?.unordered(index: Self.byGroup, $1) ?? [] })
    volumes.addHandler { [weak self] change in
      self?.state.withLock { $0.free.update(VolumeView(change.object), isDeleted: change.isDeletion) }
    }
    claims.addHandler { [weak self] change in
      if change.isDeletion { self?.state.withLock { $0.sent[AnyObjectView(change.object).uid] = nil } }
    }
  }

  private static func claimKey(ofVolume volume: Value) -> String? {
    let claim: Value = VolumeView(volume).claim
    return claim.isNull ? nil : "\(claim["namespace"].string ?? "")/\(claim["name"].string ?? "")"
  }

  /// Reports each change of storage with the key of the one claim that it concerns, or with nil if it may concern any.
  func follow(_ changed: @escaping @Sendable (_ claim: String?) -> Void) {
    for informer in informers {
      informer.addHandler { [type = informer.type] change in
        for object in change.versions {
          changed(type == .volumeClaims ? AnyObjectView(object).key : Self.claimKey(ofVolume: object))
        }
      }
    }
  }

  func storage(of pod: PodView) -> PodStorage {
    // Read first, so that a volume which is reserved meanwhile is not missed.
    let free: FreeVolumes? = pod.claims.isEmpty ? nil : state.withLock { $0.free }
    var storage = PodStorage(
      of: pod, claim: { claims.get(namespace: pod.namespace, name: $0) }, volume: { volumes.get(name: $0) },
      volumesOfClass: { _ in pod.claimKeys.flatMap { catalog.list(.volumes, $0) } },
      storageClass: { storageClasses.get(name: $0) })
    storage.catalog = catalog
    storage.free = free
    return storage
  }

  /// Notes `ScheduleResult.volumes`. The pod's wait begins here.
  func assume(_ volumes: [String: String], for pod: PodView) {
    state.withLock { $0.assumed[pod.uid] = (volumes, .now) }
  }

  /// The pod is bound, or gone.
  func forget(_ pod: PodView) { state.withLock { $0.assumed[pod.uid] = nil } }

  /// Binds a pod's claims to the volumes that were picked for them, and sets the selected node on the other claims so
  /// that their volumes are provisioned. The caller calls again while the result is `underWay`.
  ///
  /// - Parameter object: the Node; nil if it is gone.
  func bind(for pod: PodView, on node: String, _ object: @autoclosure () -> Value?) async throws -> Progress {
    let assumed = state.withLock { $0.assumed[pod.uid] }
    var isReady = true
    var bound: [VolumeClaimView] = []
    for (_, name, _) in pod.claims {
      guard let claim = claims.get(namespace: pod.namespace, name: name).map(VolumeClaimView.init) else {
        return .impossible
      }
      if claim.isBound {
        state.withLock { $0.sent[claim.uid] = nil }
        guard let volume = volumes.get(name: claim.volumeName).map(VolumeView.init) else {
          isReady = false
          continue
        }
        // A provisioner may have ignored the selected node.
        guard let object = object(), volume.isReachable(from: NodeView(object)) else { return .impossible }
        bound.append(claim)
        continue
      }
      isReady = false
      if let volume = assumed?.volumes[name] {
        guard try await reserve(volume, for: claim) else { return .impossible }
      } else {
        guard try await provision(claim, for: pod, on: node) else {
          return .failed("provisioning failed for PVC \"\(name)\"")
        }
      }
    }
    if isReady { return try await stillExist(bound) ? .ready : .impossible }
    return assumed.map { .now - $0.at > timeout } == true ? .failed("context deadline exceeded") : .underWay
  }

  /// Checks with the API server that the cached claims still exist. A pod's binding can't be undone, and a claim that
  /// was recreated without the cache showing it would never get a volume on the pod's node.
  private func stillExist(_ cached: [VolumeClaimView]) async throws -> Bool {
    for claim in cached {
      let current: Value? = try await client.find(.volumeClaims, namespace: claim.namespace, name: claim.name)
      guard let view = current.map(VolumeClaimView.init), view.uid == claim.uid, !view.isBeingDeleted else {
        return false
      }
    }
    return true
  }

  /// - Returns: false where the volume is gone, or another claim's.
  private func reserve(_ name: String, for claim: VolumeClaimView) async throws -> Bool {
    guard let volume = volumes.get(name: name).map(VolumeView.init),
      volume.claim.isNull || claim.isNamed(by: volume.claim)
    else { return false }
    if volume.claim["uid"].string == claim.uid { return true }
    // Patch only the cached version of the volume, because another claim may have taken it since.
    var metadata: Value = ["resourceVersion": Value(volume.resourceVersion)]
    if volume.claim.isNull { metadata["annotations"] = ["pv.kubernetes.io/bound-by-controller": "yes"] }
    try await client.patch(.volumes, name: name, .merge, ["metadata": metadata, "spec": ["claimRef": claim.reference]])
    return true
  }

  /// - Returns: false if the provisioner removed the selected node from the claim, which means that it can't create a
  ///   volume there.
  private func provision(_ claim: VolumeClaimView, for pod: PodView, on node: String) async throws -> Bool {
    if claim.selectedNode == node { return true }
    if let sent = state.withLock({ $0.sent[claim.uid] }), Int64(claim.resourceVersion) ?? 0 >= sent.revision {
      let isAwaited: Bool = state.withLock { state in
        state.sent[claim.uid] = nil
        return state.assumed[sent.pod] != nil
      }
      // A refusal for a pod that is gone says nothing about this pod's node.
      if isAwaited || claim.selectedNode != nil { return false }
    }
    let written = try await client.patch(
      .volumeClaims, namespace: claim.namespace, name: claim.name, .merge,
      ["metadata": ["annotations": [VolumeClaimView.selectedNodeKey: Value(node)]]])
    state.withLock { $0.sent[claim.uid] = Int64(AnyObjectView(written).resourceVersion).map { ($0, pod.uid) } }
    return true
  }
}
