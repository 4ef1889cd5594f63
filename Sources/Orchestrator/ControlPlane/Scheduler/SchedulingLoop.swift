import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Primitives
import Synchronization

/// Runs the scheduler for one term of leadership.
final class SchedulingLoop: Sendable {
  struct State {
    var durations: SchedulerMetrics.Durations = SchedulerMetrics.Durations()
    var core: SchedulingCore = SchedulingCore()
    /// Pods that scheduling gates hold back.
    var gated: Set<ObjectKey> = []
    /// Pods for which `nominatedNodeName` was already patched since their last change in the cache.
    var announced: Set<ObjectKey> = []
    /// The pod whose failure is being written. Its binding must not overtake that write.
    var reporting: ObjectKey?
    /// The same pod, if its next attempt has come due during the write.
    var postponed: ObjectKey?
    /// The uids of placed pods between two looks at their volumes. No binding of theirs is on its way.
    var awaitingVolumes: Set<String> = []
    /// How often each pending pod's binding has failed.
    var failedBindings: [ObjectKey: Int] = [:]
    /// False until the caches are filled. The pods that wait by then are queued by age.
    var isStarted: Bool = false
  }

  let client: APIClient
  let log: Logger
  let events: EventRecorder
  let pods: Informer
  let nodes: Informer
  private let namespaces: Informer
  private let budgets: Informer
  private let services: Informer
  /// One for each of `SpreadGroup.controllerTypes`.
  private let controllers: [Informer]
  let volumes: VolumeBinder
  let claims: ClaimBinder
  let state: Mutex<State> = Mutex(State())
  /// Pods that have been decided and whose binding is to be written.
  let bindings: WorkQueue<ObjectKey> = WorkQueue(firstRetry: .milliseconds(100), lastRetry: .seconds(10))
  let queue: WorkQueue<ObjectKey>
  /// Unschedulable pods. Their preemptions and status writes run one at a time from this queue, so that they don't
  /// delay pods that fit.
  private let failures: WorkQueue<ObjectKey>

  /// How often unschedulable pods are retried even if nothing has changed.
  private static let retryInterval = Duration.seconds(30)

  enum Limits {
    /// Bindings written at a time, each on a connection of its own.
    static let concurrentBindings = 16
    /// How often a pod's claims are looked at while their volumes are made.
    static let volumeInterval = Duration.milliseconds(100)
    /// How often a pod is looked at until its ResourceClaims are cached.
    static let claimInterval: Duration = .milliseconds(100)
    /// The pause after the API server has refused a write to a pod's ResourceClaims.
    static let refusalPause: Duration = .seconds(5)
  }

  init(client: APIClient, volumeWait: Duration, log: Logger) {
    self.client = client
    self.log = log
    events = EventRecorder(client: client, component: PodScheduler.name, log: log)
    let interner = ValueInterner()
    let pods = Informer(.pods, client: client, log: log) { CachedPod.trim($0, interner: interner) }
    self.pods = pods
    // Pods with a higher priority are dequeued first.
    let priority: @Sendable (ObjectKey) -> Int64 = { pods.get($0).map { PodView($0).priority } ?? 0 }
    queue = WorkQueue(firstRetry: .milliseconds(100), lastRetry: .seconds(10), priority: priority)
    failures = WorkQueue(firstRetry: .milliseconds(100), lastRetry: .seconds(10), priority: priority)
    nodes = Informer(.nodes, client: client, log: log)
    namespaces = Informer(.namespaces, client: client, log: log)
    budgets = Informer(.disruptionBudgets, client: client, log: log)
    services = Informer(.services, client: client, log: log, transform: SpreadGroup.trim)
    services.indexSelectors(SpreadGroup.selector)
    controllers = SpreadGroup.controllerTypes.map {
      Informer($0, client: client, log: log, transform: SpreadGroup.trim)
    }
    volumes = VolumeBinder(client: client, timeout: volumeWait, log: log)
    claims = ClaimBinder(client: client, log: log)
    volumes.follow { [weak self] claim in self?.update { $0.core.storageChanged(claim: claim, now: .now) } }
    nodes.addHandler { [weak self] change in
      let node: NodeView = NodeView(change.object)
      self?.update {
        change.isDeletion ? $0.core.remove(node: node.name, now: .now) : $0.core.set(node: node, now: .now)
      }
    }
    namespaces.addHandler { [weak self] change in
      let namespace = AnyObjectView(change.object)
      self?.update {
        $0.core.set(labels: change.isDeletion ? .none : .some(namespace.labels), ofNamespace: namespace.name)
      }
    }
    budgets.addHandler { [weak self] change in
      let key: String = AnyObjectView(change.object).key
      self?.update {
        change.isDeletion ? $0.core.budgets.remove(at: key) : $0.core.budgets.update(change.object, at: key)
      }
    }
    pods.addHandler { [weak self] in self?.podChanged($0) }
  }

  private var informers: [Informer] { [pods, nodes, namespaces, budgets] + volumes.informers }

  func run() async {
    SchedulerMetrics.followPending(
      active: { [queue] in queue.counts.waiting },
      unschedulable: { [weak self] in self?.state.withLock { $0.core.unschedulable.count } ?? 0 },
      gated: { [weak self] in self?.state.withLock { $0.gated.count } ?? 0 })
    SchedulerMetrics.followDurations { [weak self] in self?.state.withLock { $0.durations } ?? .init() }
    let reconciler = Reconciler(name: "scheduler", queue: queue, workers: 1, log: log) {
      [self] in try await schedule($0, reports: false)
    }
    let reporter: Reconciler<ObjectKey> = Reconciler(name: "unschedulable", queue: failures, workers: 1, log: log) {
      [self] in try await schedule($0, reports: true)
    }
    let binder = Reconciler(
      name: "binder", queue: bindings, workers: Limits.concurrentBindings, log: log
    ) { [self] in try await bind($0) }
    await withTaskGroup(of: Void.self) { group in
      for informer in informers { group.addTask { await informer.run() } }
      // Services and controllers only refine a score, so a failure to list them ends the wait too.
      for informer in [services] + controllers {
        let (firstAnswer, sink) = AsyncStream<Void>.makeStream()
        group.addTask { await informer.run(listed: { sink.finish() }, failed: { _ in sink.finish() }) }
        for await _ in firstAnswer {}
      }
      for informer in informers { await informer.waitUntilSynced() }
      queueWaitingPods()
      group.addTask { await reconciler.run() }
      group.addTask { await reporter.run() }
      group.addTask { await binder.run() }
      group.addTask { await self.claims.run { self.update { $0.core.devicesChanged(now: .now) } } }
      group.addTask {
        while !Task.isCancelled {
          try? await Task.pause(for: Self.retryInterval)
          self.update { $0.core.wakeAll(now: .now) }
        }
      }
    }
  }

  // MARK: Following the cluster

  func queueWaitingPods() {
    state.withLock { $0.isStarted = true }
    let waiting: [(Timestamp, ObjectKey)] = pods.unordered().map(PodView.init).filter(\.nodeName.isEmpty).map {
      ($0.creationTime ?? .now, ObjectKey($0.object))
    }
    for (_, key) in waiting.sorted(by: <) { queue.add(key) }
  }

  /// Changes the state, and queues the pods that the change has woken.
  func update<Result: Sendable>(_ change: (inout State) -> Result) -> Result {
    let (result, woken): (Result, [UnschedulablePods.Woken]) = state.withLock {
      let (result, woken): (Result, [UnschedulablePods.Woken]) = (change(&$0), exchange(&$0.core.woken, with: []))
      return (result, $0.core.unschedulable.inOrder(woken))
    }
    for pod in woken { queue.add(pod.key, after: pod.delay) }
    return result
  }

  private func podChanged(_ change: Informer.Change) {
    let pod = PodView(change.object)
    // An unbound pod that only a finalizer keeps can never be bound.
    let isGone: Bool = change.isDeletion || pod.isFinished || pod.nodeName.isEmpty && pod.isBeingDeleted
    let (key, isHeld) = (ObjectKey(pod.object), pod.isGated && !isGone)
    state.withLock { state in
      state.gated.remove(key)
      if !state.announced.isEmpty { state.announced.remove(key) }
      if isHeld { state.gated.insert(key) }
      if isGone || !pod.nodeName.isEmpty {
        state.awaitingVolumes.remove(pod.uid)
        state.failedBindings[key] = nil
      }
    }
    if isHeld { return }
    if isGone || !pod.nodeName.isEmpty {
      volumes.forget(pod)
      claims.forget(pod)
    }
    if isGone {
      update { state in
        state.durations.finished(key, isBound: false)
        state.core.remove(pod, isGone: true, now: .now)
      }
    } else if !pod.nodeName.isEmpty {
      update { state in
        state.durations.finished(key, isBound: true)
        state.core.set(bound: pod, now: .now)
      }
    } else if pod.schedulerName == PodScheduler.name {
      if let nominee: String = pod.nominatedNodeName,
        change.versions.dropLast().allSatisfy({ PodView($0).nominatedNodeName != nominee })
      {
        update { $0.core.adoptNomination(of: pod, now: .now) }
      }
      // Don't requeue an unschedulable pod for a change of its own status. Only new ResourceClaim names in the status
      // can help it.
      if case .updated(let old, let new) = change, old["spec"] == new["spec"],
        PodView(old).resourceClaims == pod.resourceClaims,
        PodView(old).labels == pod.labels,
        state.withLock({ $0.core.unschedulable.contains(key) || $0.failedBindings[key] != nil })
      {
        return
      }
      if state.withLock({ $0.isStarted }) { queue.add(key) }
    }
  }

  // MARK: Deciding

  /// - Parameter reports: whether the pod comes from `failures`.
  func schedule(_ key: ObjectKey, reports: Bool) async throws {
    guard let object = pods.get(key) else { return }
    let pod = PodView(object)
    guard pod.nodeName.isEmpty, pod.schedulerName == PodScheduler.name, !pod.isGated, !pod.isBeingDeleted,
      !pod.isFinished
    else { return }
    let mayNeedDevices: Bool = DynamicResources.concerns(pod, version: client.servedVersion.current)
    if mayNeedDevices, !claims.isReady(for: pod) { return queue.add(key, after: Limits.claimInterval) }
    let group: SpreadGroup = spreadGroup(of: pod)
    let start = MonotonicTime.now
    let decision: SchedulingCore.Decision? = update { state in
      // Decided already; the binding is on its way.
      if state.core.snapshot.place(of: pod.uid) != nil { return nil }
      // Check again under the lock: a pod that was deleted meanwhile would keep its room forever. If it is deleted from
      // here on, its event handler waits for this lock.
      guard let current = pods.get(key).map(PodView.init), current.uid == pod.uid, !current.isFinished,
        !current.isBeingDeleted
      else {
        return nil
      }
      if state.reporting == key {
        state.postponed = key
        return nil
      }
      let decision: SchedulingCore.Decision = state.core.decide(
        pod, storage: volumes.storage(of: pod),
        devices: mayNeedDevices
          ? DynamicResources(pod, claims.inventory.withLock { $0 }, version: client.servedVersion.current) : nil,
        mayNeedDevices: mayNeedDevices, spreadGroup: group, version: client.servedVersion.current, reports: reports,
        now: .now)
      if !reports { state.durations.decided(key, since: start) }
      if case .bind(let picks, let devices) = decision {
        volumes.assume(picks, for: pod)
        if let devices { claims.inventory.withLock { $0.assume(devices, for: pod) } }
      } else if reports {
        state.reporting = key
      }
      return decision
    }
    switch decision {
    case nil: break
    case .bind:
      SchedulerMetrics.attempted(isPlaced: true, .now - start)
      bindings.add(key)
    case .unschedulable(nil):
      SchedulerMetrics.attempted(isPlaced: false, .now - start)
      failures.add(key)
    case .unschedulable(let report?):
      defer {
        update { state in
          state.reporting = nil
          if let due: ObjectKey = state.postponed.take() { state.core.woken.append((due, .zero)) }
        }
      }
      if report.needsEvent { events.record(object, .warning, reason: "FailedScheduling", message: report.message) }
      try await client.markUnschedulable(pod, report.message, nominated: report.nominee)
      if let preemption: Preemption = report.preemption { try await evict(preemption, for: pod) }
      try await claims.release(report.releases, of: pod)
    }
  }

  private func spreadGroup(of pod: PodView) -> SpreadGroup {
    let controller: Value? = SpreadGroup.controllerType(of: pod).flatMap { type in
      controllers.first { $0.type == type }?.get(namespace: pod.namespace, name: pod.controller?.name ?? "")
    }
    return SpreadGroup(pod, services: services.unordered(selecting: pod.object), controller: controller)
  }

  // MARK: Preemption

  /// Evicts the victims. The pod is retried as each of them is removed.
  private func evict(_ preemption: Preemption, for pod: PodView) async throws {
    SchedulerMetrics.preempted(preemption.victims.count)
    for victim in preemption.victims {
      var message: String = "Preempted by pod \(pod.uid) on node \(preemption.node)"
      // A victim that still waits for its volumes only loses its place.
      let isWithdrawn: Bool = update { state in
        guard state.awaitingVolumes.remove(victim.uid) != nil else { return false }
        state.core.remove(victim, isGone: false, now: .now)
        return true
      }
      do {
        if isWithdrawn {
          claims.forget(victim)
          queue.add(ObjectKey(victim.object))
          message += " (in kube-scheduler memory)."
        } else {
          try await client.preempt(victim)
          update { $0.core.noteEviction(of: victim) }
        }
        events.record(victim.object, .normal, reason: "Preempted", message: message)
      } catch let error as StatusError where error.isObjectOutdated {}
    }
  }
}
