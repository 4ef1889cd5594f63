import KubeAPI
import KubeClient
import Synchronization

/// Keeps the condition `EvictionInProgress` of each DeviceTaintRule current, for `DeviceTaintController`.
final class DeviceTaintRuleReporter: Sendable {
  private struct Evictions {
    /// The number of evicted pods, by the rule's uid.
    var counts: [String: Int] = [:]
    /// The uids of the rules that have counted a pod, by the uid of each evicted pod that is still cached. A pod with
    /// several claims may be deleted several times.
    var counted: [String: Set<String>] = [:]
  }

  /// The changes of claims and pods within this time share one write of a rule's status.
  private static let delay: Duration = .seconds(2)

  private let context: ControllerContext
  private let caches: DeviceCaches
  private let queue: WorkQueue<ObjectKey> = WorkQueue()
  private let evictions: Mutex<Evictions> = Mutex(Evictions())

  init(_ context: ControllerContext, _ caches: DeviceCaches) {
    (self.context, self.caches) = (context, caches)
    caches.rules.addHandler { [weak self] in self?.ruleChanged($0) }
    caches.claims.addHandler { [weak self] in self?.claimsChanged($0.versions) }
    context.informer(.pods).addHandler { [weak self] in self?.podChanged($0) }
  }

  func run() async {
    // A preview is written once, so it must not be made from empty caches.
    await caches.claims.waitUntilSynced()
    await caches.slices.waitUntilSynced()
    await Reconciler(name: "device-taint-rules", queue: queue, workers: 1, log: context.log, reconcile: report).run()
  }

  func noteEviction(of pod: PodView, by rules: [DeviceTaintRuleView]) {
    if rules.isEmpty { return }
    evictions.withLock { evictions in
      // The caches are read under the lock, so that the handler of a later deletion finds what is added here.
      for rule in rules where caches.rules.get(name: rule.name).map(AnyObjectView.init)?.uid == rule.uid {
        if evictions.counted[pod.uid, default: []].insert(rule.uid).inserted {
          evictions.counts[rule.uid, default: 0] += 1
        }
      }
      let cached: Value? = context.informer(.pods).get(namespace: pod.namespace, name: pod.name)
      if cached.map(PodView.init)?.uid != pod.uid { evictions.counted[pod.uid] = nil }
    }
    for rule in rules { queue.add(ObjectKey(rule.object), after: Self.delay) }
  }

  private func ruleChanged(_ change: Informer.Change) {
    switch change {
    case .deleted(let rule): evictions.withLock { $0.counts[AnyObjectView(rule).uid] = nil }
    case .updated(let old, let new) where old["spec"] == new["spec"]: queue.add(ObjectKey(new), after: Self.delay)
    default: queue.add(ObjectKey(change.object))
    }
  }

  private func claimsChanged(_ claims: [Value]) {
    for rule in claims.map(ResourceClaimView.init).flatMap(caches.evictingRules) {
      queue.add(ObjectKey(rule.object), after: Self.delay)
    }
  }

  private func podChanged(_ change: Informer.Change) {
    let pod: PodView = PodView(change.object)
    if change.isDeletion { evictions.withLock { $0.counted[pod.uid] = nil } }
    if case .updated(let old, _) = change, PodView(old).nodeName == pod.nodeName, !pod.isFinished, !pod.isBeingDeleted {
      return
    }
    claimsChanged(caches.claims.unordered(index: DeviceCaches.byPod, pod.uid))
  }

  private func report(_ key: ObjectKey) async throws {
    guard let rule: DeviceTaintRuleView = caches.rules.get(key).map(DeviceTaintRuleView.init) else { return }
    let type: String = DeviceTaintRuleProgress.conditionType
    var known: Value = rule.condition(type) ?? [:]
    let isPreview: Bool = rule.taint["effect"] == "None"
    if isPreview, known["observedGeneration"] == rule.object["metadata"]["generation"] { return }
    var progress: DeviceTaintRuleProgress = DeviceTaintRuleProgress(
      rule, claims: caches.claims(selectedBy: rule),
      slices: isPreview ? caches.slices.unordered().map(ResourceSliceView.init) : [], now: .now
    ) { $0.runningPods(in: context.informer(.pods)) }
    progress.evictedPods = evictions.withLock { $0.counts[rule.uid] ?? 0 }
    var condition: Value = progress.condition
    known.setDefault("message", to: "")
    if condition.members.allSatisfy({ known[$0.key] == $0.value }) { return }
    condition["lastTransitionTime"] = Value(Timestamp.now)
    let metadata: Value = ["resourceVersion": Value(rule.resourceVersion)]
    try await context.client.patch(
      .deviceTaintRules, name: rule.name, .strategicMerge,
      ["metadata": metadata, "status": ["conditions": [condition]]], subresource: "status")
  }
}
