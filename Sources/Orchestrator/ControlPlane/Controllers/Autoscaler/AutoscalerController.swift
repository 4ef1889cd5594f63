import KubeAPI
import KubeClient
import Primitives
import Synchronization

/// Carries out `AutoscalerPlan`s, for each autoscaler every fifteen seconds.
struct AutoscalerController: Sendable {
  private static let period = Duration.seconds(15)
  private let reconciler: Reconciler<ObjectKey>

  /// What was recommended and done lately. It is lost with the process: then the next recommendation stands alone, as in
  /// Kubernetes.
  private final class Memory: Sendable {
    private let paces = Mutex<[ObjectKey: ScalingPace]>([:])
    func with<Result: Sendable>(_ key: ObjectKey, _ body: (inout ScalingPace) -> Result) -> Result {
      paces.withLock { body(&$0[key, default: ScalingPace()]) }
    }
    func forget(_ key: ObjectKey) { _ = paces.withLock { $0.removeValue(forKey: key) } }
  }

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let memory = Memory()
    reconciler = Reconciler(name: "horizontalpodautoscaler", queue: queue, workers: 5, log: context.log) { key in
      guard let autoscaler = context.informer(.autoscalers).get(key) else { return memory.forget(key) }
      defer { queue.add(key, after: Self.period) }
      try await Self.reconcile(key, autoscaler, context, memory)
    }
    context.informer(.autoscalers).addHandler { change in
      // Its own status is no reason to look again.
      if case .updated(let old, let new) = change, old["spec"] == new["spec"] { return }
      queue.add(ObjectKey(change.object))
    }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ key: ObjectKey, _ autoscaler: Value, _ context: ControllerContext, _ memory: Memory
  ) async throws {
    let reference = autoscaler["spec"]["scaleTargetRef"]
    var plan: AutoscalerPlan
    do {
      let (version, kind) = (reference["apiVersion"].string ?? "v1", reference["kind"].string ?? "")
      guard let target = context.type(apiVersion: version, kind: kind) else {
        let group = version.split(separator: "/").dropLast().joined()
        throw AutoscalerFailure("no matches for kind \"\(kind)\" in group \"\(group)\"")
      }
      var scale = try await context.client.get(
        target, namespace: key.namespace, name: reference["name"].string ?? "", subresource: "scale")
      let selector = scale["status"]["selector"].string ?? ""
      let pods = try pods(selector, in: key.namespace, context)
      let answers = await AdapterMetric.fetchAll(of: AnyObjectView(autoscaler), pods: selector, context)
      let needsResources = answers.count < autoscaler["spec"]["metrics"].elements.count
      let metrics = needsResources ? await metrics(selector, in: key.namespace, context) : .success([:])
      plan = memory.with(key) {
        AutoscalerPlan.decide(
          autoscaler, scale: scale, pods: pods, metrics: metrics, answers: answers, pace: &$0, now: .now)
      }
      if let replicas = plan.replicas {
        let before = scale["spec"]["replicas"].integer ?? 0
        scale["spec"]["replicas"] = Value(replicas)
        try await context.client.update(target, scale, subresource: "scale")
        memory.with(key) { $0.note(change: replicas - before, at: .now) }
      }
    } catch let error as StatusError where error.code == 404 || error.code == 400 {
      plan = .unscalable(autoscaler, error.message, now: .now)
    } catch let error as AutoscalerFailure {
      plan = .unscalable(autoscaler, error.message, now: .now)
    }
    for event in plan.events {
      context.events.record(
        autoscaler, event.isWarning ? .warning : .normal, reason: event.reason, message: event.message)
    }
    if plan.autoscaler["status"] != autoscaler["status"] {
      try await context.client.update(.autoscalers, plan.autoscaler, subresource: "status")
    }
  }

  private static func pods(
    _ selector: String, in namespace: String, _ context: ControllerContext
  ) throws(AutoscalerFailure) -> [PodView] {
    guard !selector.isEmpty, let labels = try? LabelSelector(selector) else {
      throw AutoscalerFailure("selector is required")
    }
    return context.pods(in: namespace, matching: labels)
  }

  private static func metrics(
    _ selector: String, in namespace: String, _ context: ControllerContext
  ) async -> Result<[String: Value], AutoscalerFailure> {
    do {
      let list = try await context.client.list(.podMetrics, namespace: namespace, labelSelector: selector)
      let items = list["items"].elements.map { (AnyObjectView($0).name, $0) }
      return .success(Dictionary(items) { first, _ in first })
    } catch {
      return .failure(AutoscalerFailure("unable to fetch metrics from resource metrics API", cause: error))
    }
  }
}
