import KubeAPI
import KubeClient
import Synchronization

/// Deletes pods whose devices have a NoExecute taint that their claim doesn't tolerate, or no longer does. The taint
/// is in a ResourceSlice, or comes from a DeviceTaintRule.
/// Source: Kubernetes, "Dynamic Resource Allocation", "Device taints and tolerations".
final class DeviceTaintController: Sendable {
  /// The longest wait before the time that is left is computed again: the wall clock may have been set.
  private static let longestWaitSeconds: Int64 = 600
  private static let eventReason: String = "DeviceTaintManagerEviction"

  private let context: ControllerContext
  private let caches: DeviceCaches
  private let queue: WorkQueue<ObjectKey>
  private let reporter: DeviceTaintRuleReporter
  private let events: EventRecorder
  /// By claim, the uids of the pods whose toleration is running out.
  private let waiting: Mutex<[ObjectKey: Set<String>]> = Mutex([:])

  init(_ context: ControllerContext, _ caches: DeviceCaches) {
    (self.context, self.caches, queue) = (context, caches, caches.makeClaimQueue(context))
    reporter = DeviceTaintRuleReporter(context, caches)
    events = EventRecorder(client: context.client, log: context.log) { [version = context.client.servedVersion] _ in
      version.has(.draDeviceTaintRules) ? "device-taint-eviction-controller" : "taint-eviction-controller"
    }
    caches.rules.addHandler { [queue] change in
      if case .updated(let old, let new) = change, old["spec"] == new["spec"] { return }
      for rule in change.versions.map(DeviceTaintRuleView.init) where rule.evicts {
        for claim in caches.claims(selectedBy: rule) { queue.add(ObjectKey(claim.object)) }
      }
    }
    caches.slices.addHandler { [queue, claims = caches.claims] change in
      let pool: String = DeviceCaches.pool(of: ResourceSliceView(change.object))
      for claim in claims.list(index: DeviceCaches.byPool, pool) { queue.add(ObjectKey(claim)) }
    }
  }

  func run() async {
    await withDiscardingTaskGroup { group in
      group.addTask(operation: reporter.run)
      await Reconciler(name: "device-taint-eviction", queue: queue, log: context.log, reconcile: reconcile).run()
    }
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
        toleratedSeconds(of: taint, by: result).map { max(0, $0 - max(0, age(of: taint, now))) }
      }
    }.min()
  }

  /// How long the rule would let the claim's pods stay if its effect were NoExecute; nil for ever. A `timeAdded` in the
  /// future postpones the eviction.
  static func secondsLeft(_ claim: ResourceClaimView, rule: DeviceTaintRuleView, now: Timestamp) -> Int64? {
    var taint: Value = rule.taint
    taint["effect"] = "NoExecute"
    return claim.results.filter { rule.selects(DeviceID($0)) }.compactMap { toleratedSeconds(of: taint, by: $0) }.min()
      .map { max(0, min($0, Int64.max / 2) - age(of: taint, now)) }
  }

  /// Nil for ever.
  private static func toleratedSeconds(of taint: Value, by result: Value) -> Int64? {
    let times: [Int64?] = result["tolerations"].elements.filter { Taint.isTolerated(taint, by: $0) }
      .map { $0["tolerationSeconds"].integer }
    return times.contains(nil) ? nil : max(0, times.compactMap(\.self).min() ?? 0)
  }

  private static func age(of taint: Value, _ now: Timestamp) -> Int64 {
    now.since(taint["timeAdded"].timestamp ?? now).components.seconds
  }

  private static func taints(of id: DeviceID, in slices: [ResourceSliceView]) -> [Value] {
    let pool: [ResourceSliceView] = slices.filter { $0.driver == id.driver && $0.pool == id.pool }
    let generation: Int64? = pool.map(\.poolGeneration).max()
    let devices: [Value] = pool.filter { $0.poolGeneration == generation }.flatMap(\.devices)
    return devices.filter { $0["name"].string == id.device }.flatMap { $0["taints"].elements }
  }

  private func reconcile(_ key: ObjectKey) async throws {
    guard let claim: ResourceClaimView = caches.claims.get(key).map(ResourceClaimView.init) else {
      return waiting.withLock { $0[key] = nil }
    }
    let slices: [ResourceSliceView] = DeviceCaches.pools(of: claim)
      .flatMap { caches.slices.list(index: DeviceCaches.byPool, $0) }.map(ResourceSliceView.init)
    let now: Timestamp = .now
    let rules: [(rule: DeviceTaintRuleView, seconds: Int64)] = caches.evictingRules(of: claim).compactMap { rule in
      Self.secondsLeft(claim, rule: rule, now: now).map { (rule, $0) }
    }
    let bySlices: Int64? = Self.secondsLeft(claim, slices: slices, now: now)
    guard let seconds: Int64 = (rules.map(\.seconds) + [bySlices].compactMap(\.self)).min() else {
      return cancelEvictions(for: claim)
    }
    let pods: [PodView] = claim.runningPods(in: context.informer(.pods))
    waiting.withLock { $0[key] = seconds > 0 ? Set(pods.map(\.uid)) : nil }
    guard seconds == 0 else { return queue.add(key, after: .seconds(min(seconds, Self.longestWaitSeconds))) }
    // The caches may lag: the taint may have been removed, or the claim may have different devices by now.
    guard !pods.isEmpty, try await context.isCurrent(claim, .resourceClaims) else { return }
    let due: [DeviceTaintRuleView] = rules.filter { $0.seconds == 0 }.map(\.rule)
    guard try await isStillDue(claim, rules: due, slices: bySlices == 0 ? slices : []) else { return Recheck.request() }
    for pod in pods {
      events.record(pod.object, .normal, reason: Self.eventReason, message: "Marking for deletion")
      do {
        try await context.client.disrupt(
          pod, reason: "DeletionByDeviceTaintManager", message: "Device Taint manager: deleting due to NoExecute taint")
        reporter.noteEviction(of: pod, by: rules.map(\.rule))
      } catch let error as StatusError where error.code == 404 {}
    }
  }

  /// Asks the API server whether one of the cached rules or slices still evicts the claim's pods.
  private func isStillDue(_ claim: ResourceClaimView, rules: [DeviceTaintRuleView], slices: [ResourceSliceView])
    async throws -> Bool
  {
    for cached in rules {
      guard let current: Value = try await context.client.find(.deviceTaintRules, name: cached.name) else { continue }
      let rule: DeviceTaintRuleView = DeviceTaintRuleView(current)
      if rule.evicts, Self.secondsLeft(claim, rule: rule, now: .now) == 0 { return true }
    }
    var current: [Value] = []
    let selectors: [String] = slices.map {
      FieldSelector.text("spec.driver", is: $0.driver) + "," + FieldSelector.text("spec.nodeName", is: $0.nodeName)
    }
    for selector in Set(selectors).sorted() {
      current += try await context.client.list(.resourceSlices, fieldSelector: selector)["items"].elements
    }
    return Self.secondsLeft(claim, slices: current.map(ResourceSliceView.init), now: .now) == 0
  }

  /// Records an event for each pod that waited for its eviction only because of this claim.
  private func cancelEvictions(for claim: ResourceClaimView) {
    let spared: Set<String> = waiting.withLock { waiting in
      guard let pods: Set<String> = waiting.removeValue(forKey: ObjectKey(claim.object)) else { return [] }
      return pods.filter { uid in !waiting.values.contains { $0.contains(uid) } }
    }
    guard !spared.isEmpty, context.client.servedVersion.has(.draDeviceTaintRules) else { return }
    for pod in claim.runningPods(in: context.informer(.pods)) where spared.contains(pod.uid) {
      events.record(pod.object, .normal, reason: Self.eventReason, message: "Cancelling deletion")
    }
  }
}
