import HostEnvironment
import KubeAPI
import KubeClient

/// The scheduler's decisions without its I/O: changes of the cluster go in; placements and pods to try again come out.
///
/// Waiting pods cost little in two ways. A change wakes only the pods that it may help (``PodNeeds``). And until the
/// next change, the pods of a template share the answer that they fit nowhere.
///
/// For example, 1,000 pods wait for three CPUs each. A small pod leaves: one comparison shows that its node is still too
/// full. A large pod leaves: all wake, the first takes the room, the second fails, and the others get that answer.
struct SchedulingCore {
  enum Limits {
    /// Templates whose failure is remembered. Each holds a status for every node.
    static let sharedFailures: Int = 16
  }

  enum Decision {
    case bind(volumes: [String: String], devices: DevicePlan?)
    /// The report is nil unless the caller has asked for one.
    case unschedulable(Report?)
  }

  /// What to write for a pod that fits nowhere.
  struct Report {
    let message: String
    let needsEvent: Bool
    let nominee: String?
    let preemption: Preemption?
    let releases: [ResourceClaimView]
  }

  /// Why a pod fits nowhere.
  private struct Failure {
    let pod: PodView
    let result: ScheduleResult
    let message: String
    let needs: PodNeeds
    /// The outcome of the search for victims. A failure is shared only if the search has found none.
    var preemptionMessage: String?
  }

  private(set) var snapshot: ClusterSnapshot = ClusterSnapshot()
  private(set) var unschedulable: UnschedulablePods = UnschedulablePods()
  /// How often the nodes were searched for a pod.
  private(set) var searches: Int = 0
  var budgets: DisruptionBudgets = DisruptionBudgets()
  /// The pods to retry. The caller drains this list and queues them.
  var woken: [UnschedulablePods.Woken] = []
  /// Where the next decision begins to look.
  private var sampling: ScheduleResult.NodeSampling? = ScheduleResult.NodeSampling(start: 0)
  /// Cached failures, by the uid of the pod's controller. Cleared by every change that could affect a filter.
  private var failures: [String: Failure] = [:]
  /// The uids of the placed pods that this scheduler has deleted.
  private var evicted: Set<String> = []

  // MARK: Changes

  mutating func set(node: NodeView, now: MonotonicTime) {
    // Heartbeats change nothing that a decision reads.
    if let before: NodeView = snapshot.node(named: node.name)?.object, before.taints == node.taints,
      before.isUnschedulable == node.isUnschedulable, before.labels == node.labels,
      ["allocatable", "capacity", "declaredFeatures"].allSatisfy({
        before.object["status"][$0] == node.object["status"][$0]
      })
    {
      // Images only change scores, so they wake no pod.
      if before.object["status"]["images"] != node.object["status"]["images"] { snapshot.set(node: node) }
      return
    }
    snapshot.set(node: node)
    wakeAll(now: now)
  }

  /// Removes a node and wakes all waiting pods: the node may have been the emptiest domain of a spread constraint.
  mutating func remove(node name: String, now: MonotonicTime) {
    snapshot.remove(node: name)
    wakeAll(now: now)
  }

  /// - Parameter labels: nil for a deleted namespace.
  mutating func set(labels: Value?, ofNamespace name: String) {
    snapshot.namespaceLabels[name] = labels
    failures = [:]
  }

  mutating func set(bound pod: PodView, now: MonotonicTime) {
    unschedulable.remove(ObjectKey(pod.object))
    move(pod, now: now) { $0.place(pod, on: pod.nodeName) }
  }

  /// For a pod that is gone, or whose binding has failed.
  mutating func remove(_ pod: PodView, isGone: Bool, now: MonotonicTime) {
    if isGone { unschedulable.remove(ObjectKey(pod.object)) }
    evicted.remove(pod.uid)
    move(pod, now: now) { $0.remove(pod: pod.uid) }
  }

  mutating func nominate(_ pod: PodView, for node: String?, now: MonotonicTime) {
    move(pod, now: now) { $0.nominate(pod, for: node) }
  }

  /// Takes over the nomination that an earlier leader or a node autoscaler has written, unless the pod has a node here.
  mutating func adoptNomination(of pod: PodView, now: MonotonicTime) {
    guard snapshot.places[pod.uid] == nil, snapshot.nominated[pod.uid] == nil else { return }
    nominate(pod, for: pod.nominatedNodeName, now: now)
    woken += unschedulable.wake([ObjectKey(pod.object)], now: now)
  }

  /// Makes the preemptor wait for a deleted victim even while the cache lags, instead of choosing other victims.
  mutating func noteEviction(of victim: PodView) {
    if snapshot.places[victim.uid] != nil { evicted.insert(victim.uid) }
  }

  /// - Parameter claim: the key of the only claim concerned.
  mutating func storageChanged(claim: String?, now: MonotonicTime) {
    woken += claim.map { unschedulable.wake(usersOf: $0, now: now) } ?? unschedulable.wake(now: now, where: \.hasClaims)
  }

  mutating func devicesChanged(now: MonotonicTime) { woken += unschedulable.wake(now: now, where: \.mayNeedDevices) }

  mutating func wakeAll(now: MonotonicTime) {
    failures = [:]
    woken += unschedulable.wake(now: now)
  }

  /// Changes a pod's place or nomination, and wakes the pods that this may help.
  private mutating func move(_ pod: PodView, now: MonotonicTime, _ change: (inout ClusterSnapshot) -> Void) {
    let before: PlacedPod? = snapshot.places[pod.uid] ?? snapshot.nominated[pod.uid]
    change(&snapshot)
    let after: PlacedPod? = snapshot.places[pod.uid] ?? snapshot.nominated[pod.uid]
    let keepsRoom: Bool = before?.node == after?.node && before?.requests == after?.requests
    let keepsClasses: Bool =
      before?.node == after?.node && before?.classes == after?.classes && before?.view.labels == after?.view.labels
    if !keepsRoom || !keepsClasses { failures = [:] }
    guard unschedulable.isAnyAsleep else { return }
    if let before, !keepsRoom { wake(forRoomOn: before.node, now: now) }
    if let before, !keepsClasses { woken += unschedulable.wake(now: now) { $0.isBlocked(by: before.view) } }
    if let after, !after.view.nodeName.isEmpty, !keepsClasses || before?.view.nodeName == "" {
      woken += unschedulable.wake(now: now) { $0.counts(after.view) }
    }
  }

  private mutating func wake(forRoomOn node: String, now: MonotonicTime) {
    guard let slot: NodeSlot = snapshot.slot(of: node) else { return }
    let nominees: [PlacedPod] = snapshot.nominated.values.filter { $0.node == node }
    woken += unschedulable.wake(nominees.map { ObjectKey($0.view.object) }, now: now)
    woken += unschedulable.wake(now: now) {
      [usage = snapshot.usages[slot], placed = snapshot.infos[slot].placed] needs in
      var usage: NodeUsage = usage
      for nominee in nominees where nominee.priority >= needs.priority { usage.add(nominee) }
      return needs.waitsForRoom
        && !usage.surelyLacks(needs.compute, without: placed.filter { $0.priority < needs.priority })
    }
  }

  // MARK: Deciding

  /// Places a pod, or notes what it waits for.
  ///
  /// - Parameter reports: whether this repeats a failed attempt, to look for victims and to report the failure.
  mutating func decide(
    _ pod: PodView, storage: PodStorage = PodStorage(), devices: DynamicResources? = nil, mayNeedDevices: Bool = false,
    spreadGroup: SpreadGroup? = nil, version: KubernetesVersion = .newest, reports: Bool, now: MonotonicTime
  ) -> Decision {
    (snapshot.storage, snapshot.devices) = (storage, devices)
    (snapshot.spreadGroup, snapshot.version) = (spreadGroup, version)
    // Drop these references, or the free volumes and the devices would be copied on their next change.
    defer { (snapshot.storage, snapshot.devices) = (PodStorage(), nil) }
    let key: ObjectKey = ObjectKey(pod.object)
    let isNominated: Bool = snapshot.nominated[pod.uid] != nil || pod.object["status"].has("nominatedNodeName")
    let template: String? = pod.claims.isEmpty && !mayNeedDevices && !isNominated ? pod.controllerUID : nil
    var failure: Failure
    if let known: Failure = template.flatMap({ failures[$0] }), known.pod.namespace == pod.namespace,
      known.pod.labels == pod.labels, known.pod.object["spec"] == pod.object["spec"]
    {
      failure = known
    } else {
      searches += 1
      let result: ScheduleResult = ScheduleResult.decide(pod, snapshot, sampling: &sampling)
      switch result.outcome {
      case .bind(let node):
        unschedulable.remove(key)
        move(pod, now: now) { $0.place(pod, on: node) }
        snapshot.assume(volumes: result.volumes, for: pod)
        return .bind(volumes: result.volumes, devices: snapshot.takeDevicePlan(on: node))
      case .unschedulable(let message):
        let needs: PodNeeds = PodNeeds(pod, obstacles: result.obstacles, mayNeedDevices: mayNeedDevices)
        failure = Failure(pod: pod, result: result, message: message, needs: needs)
      }
    }
    if !reports || !unschedulable.contains(key) {
      unschedulable.add(key, needs: failure.needs, claims: pod.claimKeys, now: now)
    }
    let report: Report? = reports ? report(&failure, of: pod, now: now) : nil
    if let template, report?.preemption == nil {
      if failures.count >= Limits.sharedFailures { failures = [:] }
      failures[template] = failure
    }
    return .unschedulable(report)
  }

  /// Tries preemption for an unschedulable pod and nominates a node for it, or reports why preemption doesn't help.
  private mutating func report(_ failure: inout Failure, of pod: PodView, now: MonotonicTime) -> Report {
    var (preemption, nominee): (Preemption?, String?) = (nil, nil)
    if failure.preemptionMessage == nil {
      let nodes: [String] = failure.result.statuses.compactMap { $0.isResolvable ? $0.node : nil }
      if let obstacle: String = Preemption.obstacle(for: pod, snapshot, among: nodes, evicted: evicted) {
        failure.preemptionMessage = "preemption: \(obstacle)"
        // Keep the nomination: the pod may be waiting for the victims of its earlier preemption to terminate.
        nominee = pod.neverPreempts ? nil : snapshot.nominated[pod.uid]?.node
      } else {
        preemption = Preemption.decide(pod, snapshot, among: nodes, budgets: budgets)
        nominee = preemption?.node
        if let preemption, snapshot.version.has(.preemptionPlacementMessage) {
          failure.preemptionMessage =
            "preemption: found a potential placement for pod on node \(preemption.node), "
            + "preempting \(preemption.victims.count) victims"
        }
        // A pod that is terminating anyway must not be marked as disrupted, which a Job's failure policy would read.
        preemption?.victims.removeAll { $0.isBeingDeleted || evicted.contains($0.uid) }
        if preemption == nil {
          failure.preemptionMessage = Preemption.failureMessage(for: pod, snapshot, after: failure.result)
        }
      }
      let isNew: Bool = nominee != snapshot.nominated[pod.uid]?.node
      // If preemption no longer helps, `nominee` is nil, which frees the reserved room for other pods.
      nominate(pod, for: nominee, now: now)
      if isNew, let nominee { displaceNominees(on: nominee, below: pod.priority, now: now) }
    }
    var message: String = failure.message
    if let more: String = failure.preemptionMessage, !failure.result.statuses.isEmpty { message += " " + more }
    return Report(
      message: message, needsEvent: unschedulable.noteEvent(message, for: ObjectKey(pod.object), now: now),
      nominee: nominee, preemption: preemption, releases: snapshot.takeDeviceReleases(after: failure.result))
  }

  /// Lets the less important nominees of a node look for room again, since a preemptor may take theirs.
  private mutating func displaceNominees(on node: String, below priority: Int64, now: MonotonicTime) {
    let displaced: [PlacedPod] = snapshot.nominated.values.filter { $0.node == node && $0.priority < priority }
    woken += unschedulable.wake(displaced.map { ObjectKey($0.view.object) }, now: now)
    for pod in displaced.sorted(by: { $0.uid < $1.uid }) { nominate(pod.view, for: nil, now: now) }
  }
}
