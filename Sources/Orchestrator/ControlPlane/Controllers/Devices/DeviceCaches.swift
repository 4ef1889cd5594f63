import KubeAPI
import KubeClient

/// The informers of dynamic resource allocation, and their indexes.
///
/// They come from the garbage collector, not from the shared informers: all controllers wait for the shared informers
/// to sync, and API servers before 1.34 lack these kinds.
struct DeviceCaches: Sendable {
  /// Claims that are reserved for, or owned by, the pod with this uid.
  static let byPod: String = "pod"
  /// Slices of the pool `driver/pool`, and claims that have a device of it.
  static let byPool: String = "pool"

  let claims: Informer
  let templates: Informer
  let slices: Informer
  /// Empty before 1.37.
  let rules: Informer

  init(_ garbage: GarbageCollector) {
    claims = garbage.informer(.resourceClaims)
    templates = garbage.informer(.resourceClaimTemplates)
    slices = garbage.informer(.resourceSlices)
    rules = garbage.informer(.deviceTaintRules)
    claims.addIndex(Self.byPod) { object in
      let claim: ResourceClaimView = ResourceClaimView(object)
      return Set((claim.reservedFor.map { $0["uid"].string } + [claim.controllerUID]).compactMap(\.self)).sorted()
    }
    claims.addIndex(Self.byPool) { Self.pools(of: ResourceClaimView($0)) }
    slices.addIndex(Self.byPool) { [Self.pool(of: ResourceSliceView($0))] }
  }

  static func pool(of slice: ResourceSliceView) -> String { "\(slice.driver)/\(slice.pool)" }

  static func pools(of claim: ResourceClaimView) -> [String] {
    Set(claim.results.map { DeviceID($0) }.map { "\($0.driver)/\($0.pool)" }).sorted()
  }

  /// The claims that have a device which the rule selects.
  func claims(selectedBy rule: DeviceTaintRuleView) -> [ResourceClaimView] {
    let candidates: [Value]
    if let driver: String = rule.selector["driver"].string, let pool: String = rule.selector["pool"].string {
      candidates = claims.list(index: Self.byPool, "\(driver)/\(pool)")
    } else {
      candidates = claims.list()
    }
    return candidates.map(ResourceClaimView.init).filter(rule.selectsDevice)
  }

  /// The NoExecute rules that select one of the claim's devices.
  func evictingRules(of claim: ResourceClaimView) -> [DeviceTaintRuleView] {
    guard claim.isAllocated else { return [] }
    return rules.unordered().map(DeviceTaintRuleView.init).filter { $0.evicts && $0.selectsDevice(of: claim) }
      .sorted { $0.name < $1.name }
  }

  /// A queue that gets a claim's key whenever the claim changes, or one of its pods is bound, ends or goes.
  func makeClaimQueue(_ context: ControllerContext) -> WorkQueue<ObjectKey> {
    let queue: WorkQueue<ObjectKey> = WorkQueue()
    claims.addHandler { queue.add(ObjectKey($0.object)) }
    context.informer(.pods).addHandler { [claims] change in
      let pod: PodView = PodView(change.object)
      if case .updated(let old, _) = change, PodView(old).nodeName == pod.nodeName, !pod.willNeverRun { return }
      for claim in claims.list(index: Self.byPod, pod.uid) { queue.add(ObjectKey(claim)) }
    }
    return queue
  }
}

extension APIClient {
  /// Sets a claim's reservations, unless the claim has changed. The API server drops the status of deallocated devices.
  ///
  /// It is a patch because kube-apiserver compares the opaque parameters in an allocation byte by byte.
  @discardableResult
  func reserve(_ claim: ResourceClaimView, for users: [Value], deallocating: Bool = false) async throws -> Value {
    var change: Value = ["metadata": ["resourceVersion": Value(claim.resourceVersion)]]
    change["status"].set("reservedFor", to: users.isEmpty ? .null : .array(users))
    if deallocating { change["status"].set("allocation", to: .null) }
    return try await patch(
      .resourceClaims, namespace: claim.namespace, name: claim.name, .merge, change, subresource: "status")
  }
}

extension DeviceTaintRuleView {
  var evicts: Bool { taint["effect"] == "NoExecute" }

  func selectsDevice(of claim: ResourceClaimView) -> Bool { claim.results.contains { selects(DeviceID($0)) } }
}

extension ResourceClaimView {
  /// The pods that an eviction for this claim would delete.
  func runningPods(in pods: Informer) -> [PodView] {
    reservedFor.compactMap { pods.get(namespace: namespace, name: $0["name"].string ?? "") }.map(PodView.init)
      .filter { isReserved(for: $0) && !$0.nodeName.isEmpty && !$0.isFinished && !$0.isBeingDeleted }
  }
}

extension PodView {
  /// This never changes from true to false, so it is safe to evaluate on a cached pod.
  var willNeverRun: Bool { isFinished || isBeingDeleted && nodeName.isEmpty }
}
