import HostEnvironment
import KubeAPI
import KubeClient
import Primitives
import Synchronization

/// Carries out `AutoscalerPlan`s, for each autoscaler every fifteen seconds.
struct AutoscalerController: Sendable {
  private static let period = Duration.seconds(15)
  /// Every status write of the target conflicts with a write of its scale.
  private static let scaleAttempts: Int = 5
  private let reconciler: Reconciler<ObjectKey>
  private let memory: Memory = Memory()

  /// What was recommended and done lately. It is lost with the process: then the next recommendation stands alone, as in
  /// Kubernetes.
  private final class Memory: Sendable {
    private let paces = Mutex<[ObjectKey: ScalingPace]>([:])
    let selectors: Mutex<AutoscalerSelectors> = Mutex(AutoscalerSelectors())
    let metrics: AutoscalerMetrics = AutoscalerMetrics()
    /// The resource version of each autoscaler's last status write.
    let written: Mutex<[ObjectKey: Int64]> = Mutex([:])
    func with<Result: Sendable>(_ key: ObjectKey, _ body: (inout ScalingPace) -> Result) -> Result {
      paces.withLock { body(&$0[key, default: ScalingPace()]) }
    }
    func forget(_ key: ObjectKey) {
      _ = paces.withLock { $0.removeValue(forKey: key) }
      selectors.withLock { $0.forget(key) }
      written.withLock { $0[key] = nil }
      metrics.forget(key)
    }
  }

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let memory: Memory = memory
    reconciler = Reconciler(name: "horizontalpodautoscaler", queue: queue, workers: 5, log: context.log) { key in
      guard let cached: Value = context.informer(.autoscalers).get(key) else { return memory.forget(key) }
      defer { queue.add(key, after: Self.period) }
      guard let autoscaler: Value = try await Self.withOwnWrites(cached, context, memory) else { return }
      try await Self.reconcile(key, autoscaler, context, memory)
    }
    context.informer(.autoscalers).addHandler { change in
      // Its own status is no reason to look again.
      if case .updated(let old, let new) = change, old["spec"] == new["spec"] { return }
      queue.add(ObjectKey(change.object))
    }
  }

  func run() async {
    await reconciler.run()
    memory.metrics.forgetAll()
  }

  /// Reads an autoscaler from the API server if the cache lacks its last status.
  private static func withOwnWrites(_ cached: Value, _ context: ControllerContext, _ memory: Memory) async throws
    -> Value?
  {
    let view: AnyObjectView = AnyObjectView(cached)
    guard context.client.servedVersion.has(.staleControllerConsistencyHPA),
      let written: Int64 = memory.written.withLock({ $0[ObjectKey(cached)] }),
      Int64(view.resourceVersion) ?? written < written
    else { return cached }
    return try await context.client.find(.autoscalers, namespace: view.namespace, name: view.name)
  }

  /// - Returns: the autoscaler as it is stored now.
  @discardableResult
  private static func writeStatus(_ autoscaler: Value, _ context: ControllerContext, _ memory: Memory) async throws
    -> Value
  {
    let stored: Value = try await context.client.update(.autoscalers, autoscaler, subresource: "status")
    memory.written.withLock { $0[ObjectKey(autoscaler)] = Int64(AnyObjectView(stored).resourceVersion) }
    return stored
  }

  private static func reconcile(
    _ key: ObjectKey, _ autoscaler: Value, _ context: ControllerContext, _ memory: Memory
  ) async throws {
    let start: MonotonicTime = .now
    var stored: Value = autoscaler
    let outcome: AutoscalerPlan?
    do {
      outcome = try await scaleTarget(of: &stored, key, context, memory)
    } catch {
      outcome = .unscalable(autoscaler, "\(error)", version: context.client.servedVersion.current, now: .now)
    }
    try Task.checkCancellation()
    guard let plan: AutoscalerPlan = outcome else { return }
    for event in plan.events { context.events.record(autoscaler, event) }
    var isStatusWritten: Bool = true
    defer { memory.metrics.notePass(plan, isStatusWritten: isStatusWritten, duration: .now - start) }
    if plan.autoscaler["status"] == stored["status"] { return }
    do {
      try await writeStatus(plan.autoscaler, context, memory)
    } catch {
      isStatusWritten = false
      // The retry waits for the next period, since each pass may double the replicas.
      context.events.record(autoscaler, .warning, reason: "FailedUpdateStatus", message: "\(error)")
    }
  }

  /// - Parameter stored: the autoscaler, which changes if a zero is announced.
  /// - Returns: nil if the pass ends without a decision, because the autoscaler may be outdated.
  /// - Throws: only if the target's scale can't be read. The plan reports all other failures.
  private static func scaleTarget(
    of stored: inout Value, _ key: ObjectKey, _ context: ControllerContext, _ memory: Memory
  ) async throws -> AutoscalerPlan? {
    let autoscaler: Value = stored
    let served: KubernetesVersion = ScaledToZero.rules(for: autoscaler, served: context.client.servedVersion.current)
    let reference = autoscaler["spec"]["scaleTargetRef"]
    let (version, kind) = (reference["apiVersion"].string ?? "v1", reference["kind"].string ?? "")
    guard let target = try await context.workloadType(apiVersion: version, kind: kind) else {
      let group = version.split(separator: "/").dropLast().joined()
      throw AutoscalerFailure("no matches for kind \"\(kind)\" in group \"\(group)\"")
    }
    let scale = try await context.client.get(
      target, namespace: key.namespace, name: reference["name"].string ?? "", subresource: "scale")
    let selector = scale["status"]["selector"].string ?? ""
    let current: Int64 = scale["spec"]["replicas"].integer ?? 0
    var selection: (pods: [PodView], problem: AutoscalerSelectors.Problem?) = ([], nil)
    var answers: [Int: AdapterMetric.Answer] = [:]
    var usage: Result<[String: Value], AutoscalerFailure> = .success([:])
    let start: MonotonicTime = .now
    if AutoscalerPlan.followsMetrics(autoscaler, current: current, version: served) {
      selection = memory.selectors.withLock { selectors in
        selectors.claim(selector, for: key, version: served) { context.pods(in: key.namespace, matching: $0) }
      }
      if selection.problem == nil {
        answers = await AdapterMetric.fetchAll(of: AnyObjectView(autoscaler), pods: selector, context)
        let needsResources = answers.count < autoscaler["spec"]["metrics"].elements.count
        if needsResources { usage = await metrics(selector, in: key.namespace, context) }
      }
    }
    var plan: AutoscalerPlan = memory.with(key) {
      AutoscalerPlan.decide(
        autoscaler, scale: scale, pods: selection.pods, problem: selection.problem, metrics: usage, answers: answers,
        pace: &$0, version: served, now: .now)
    }
    memory.metrics.noteProposals(of: plan, duration: .now - start)
    guard let replicas = plan.replicas else { return plan }
    // An outdated condition would make a user's zero look like the autoscaler's.
    if current == 0, served.has(.hpaScaleToZero),
      (try? await context.isCurrent(AnyObjectView(autoscaler), .autoscalers)) != true
    {
      return nil
    }
    let isAnnounced: Bool = plan.announceZero()
    if isAnnounced {
      do {
        stored = try await writeStatus(plan.autoscaler, context, memory)
        plan.autoscaler["metadata"] = stored["metadata"]
      } catch {
        context.events.record(autoscaler, .warning, reason: "FailedUpdateStatus", message: "\(error)")
        return nil
      }
    }
    do {
      try await write(replicas, to: scale, of: target, context)
      if autoscaler["spec"].has("behavior") { memory.with(key) { $0.note(change: replicas - current, at: .now) } }
      plan.finishRescale(failure: nil)
    } catch {
      plan.finishRescale(failure: "\(error)")
      // A conflict may come from an earlier attempt that succeeded, and whose answer was lost.
      let isRefused: Bool = !error.leavesOutcomeUnknown && (error as? StatusError)?.code != 409
      if isAnnounced, isRefused, !ScaledToZero.isAnnounced(by: autoscaler, now: .now) { plan.setScaledToZero(false) }
    }
    return plan
  }

  /// Retries a conflict, unless somebody else has scaled the target since the decision.
  static func write(_ replicas: Int64, to judged: Value, of target: ResourceType, _ context: ControllerContext)
    async throws
  {
    let key: ObjectKey = ObjectKey(judged)
    var scale: Value = judged
    for attempt in 1...scaleAttempts {
      scale["spec"]["replicas"] = Value(replicas)
      do {
        try await context.client.update(target, scale, subresource: "scale")
        return
      } catch let error as StatusError where error.code == 409 && attempt < scaleAttempts {
        scale = try await context.client.get(target, namespace: key.namespace, name: key.name, subresource: "scale")
        guard scale["spec"] == judged["spec"], scale["metadata"]["uid"] == judged["metadata"]["uid"] else {
          throw error
        }
      }
    }
  }

  private static func metrics(
    _ selector: String, in namespace: String, _ context: ControllerContext
  ) async -> Result<[String: Value], AutoscalerFailure> {
    do {
      // `v1beta1` comes first, so that a metrics-server that registers only that version is the one asked.
      let list: Value
      do {
        list = try await context.client.list(.podMetrics, namespace: namespace, labelSelector: selector)
      } catch let error as StatusError where error.code == 404 && context.client.servedVersion.has(.resourceMetricsV1) {
        list = try await context.client.list(.podMetricsV1, namespace: namespace, labelSelector: selector)
      }
      let items = list["items"].elements.map { (AnyObjectView($0).name, $0) }
      return .success(Dictionary(items) { first, _ in first })
    } catch {
      return .failure(AutoscalerFailure("unable to fetch metrics from resource metrics API", cause: error))
    }
  }
}
