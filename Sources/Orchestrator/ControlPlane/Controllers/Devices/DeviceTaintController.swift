import KubeAPI
import KubeClient

/// Deletes pods whose devices have a NoExecute taint that their claim doesn't tolerate, or no longer does.
/// Source: Kubernetes, "Dynamic Resource Allocation", "Device taints and tolerations".
struct DeviceTaintController: Sendable {
  /// The longest wait before the time that is left is computed again: the wall clock may have been set.
  private static let longestWaitSeconds: Int64 = 600

  private let context: ControllerContext
  private let caches: DeviceCaches
  private let queue: WorkQueue<ObjectKey>

  init(_ context: ControllerContext, _ caches: DeviceCaches) {
    (self.context, self.caches, queue) = (context, caches, caches.makeClaimQueue(context))
    caches.slices.addHandler { [queue, claims = caches.claims] change in
      let pool: String = DeviceCaches.pool(of: ResourceSliceView(change.object))
      for claim in claims.list(index: DeviceCaches.byPool, pool) { queue.add(ObjectKey(claim)) }
    }
  }

  func run() async {
    await Reconciler(name: "device-taint-eviction", queue: queue, log: context.log, reconcile: reconcile).run()
  }

  /// How long the claim's pods may stay; nil for ever.
  static func secondsLeft(_ claim: ResourceClaimView, slices: [ResourceSliceView], now: Timestamp) -> Int64? {
    // A node may publish a slice under any pool's name, but must not evict the pods of another node.
    let slices: [ResourceSliceView] = slices.filter {
      $0.nodeName.isEmpty
        || claim.allocation.has("nodeSelector")
          && NodeSelector.matches(
            claim.allocation["nodeSelector"], NodeView(["metadata": ["name": Value($0.nodeName)]]))
    }
    return claim.results.flatMap { (result: Value) -> [Int64] in
      taints(of: DeviceID(result), in: slices).filter { $0["effect"] == "NoExecute" }.compactMap { taint in
        let times: [Int64?] = result["tolerations"].elements.filter { Taint.isTolerated(taint, by: $0) }
          .map { $0["tolerationSeconds"].integer }
        if times.contains(nil) { return nil }
        let tolerated: Int64 = max(0, times.compactMap(\.self).min() ?? 0)
        return max(0, tolerated - max(0, now.since(taint["timeAdded"].timestamp ?? now).components.seconds))
      }
    }.min()
  }

  private static func taints(of id: DeviceID, in slices: [ResourceSliceView]) -> [Value] {
    let pool: [ResourceSliceView] = slices.filter { $0.driver == id.driver && $0.pool == id.pool }
    let generation: Int64? = pool.map(\.poolGeneration).max()
    let devices: [Value] = pool.filter { $0.poolGeneration == generation }.flatMap(\.devices)
    return devices.filter { $0["name"].string == id.device }.flatMap { $0["taints"].elements }
  }

  private func reconcile(_ key: ObjectKey) async throws {
    guard let claim: ResourceClaimView = caches.claims.get(key).map(ResourceClaimView.init) else { return }
    let cached: [ResourceSliceView] = DeviceCaches.pools(of: claim)
      .flatMap { caches.slices.list(index: DeviceCaches.byPool, $0) }.map(ResourceSliceView.init)
    guard let seconds: Int64 = Self.secondsLeft(claim, slices: cached, now: .now) else { return }
    guard seconds == 0 else { return queue.add(key, after: .seconds(min(seconds, Self.longestWaitSeconds))) }
    let pods: [PodView] = claim.reservedFor
      .compactMap { context.informer(.pods).get(namespace: key.namespace, name: $0["name"].string ?? "") }
      .map(PodView.init)
      .filter { claim.isReserved(for: $0) && !$0.nodeName.isEmpty && !$0.isFinished && !$0.isBeingDeleted }
    // The caches may lag: the taint may have been removed, or the claim may have different devices by now.
    guard !pods.isEmpty, try await context.isCurrent(claim, .resourceClaims) else { return }
    var current: [Value] = []
    let selectors: [String] = cached.map {
      FieldSelector.text("spec.driver", is: $0.driver) + "," + FieldSelector.text("spec.nodeName", is: $0.nodeName)
    }
    for selector in Set(selectors).sorted() {
      current += try await context.client.list(.resourceSlices, fieldSelector: selector)["items"].elements
    }
    guard Self.secondsLeft(claim, slices: current.map(ResourceSliceView.init), now: .now) == 0 else {
      return Recheck.request()
    }
    for pod in pods {
      context.events.record(pod.object, .normal, reason: "DeviceTaintManagerEviction", message: "Marking for deletion")
      do {
        try await context.client.disrupt(
          pod, reason: "DeletionByDeviceTaintManager", message: "Device Taint manager: deleting due to NoExecute taint")
      } catch let error as StatusError where error.code == 404 {}
    }
  }
}
