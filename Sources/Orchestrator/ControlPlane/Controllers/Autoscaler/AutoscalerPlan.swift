import KubeAPI
import Primitives

/// What an autoscaler's controller does next: how many pods there should be, and what the status says of why.
///
/// Of several metrics the one that wants most pods counts; one that can't be read keeps the number from falling.
/// Source: Kubernetes, "Horizontal Pod Autoscaling".
struct AutoscalerPlan: Equatable {
  /// The size that one metric asks for; nil if the metric can't be read.
  struct Proposal: Equatable {
    let type: String
    let replicas: Int64?
  }

  /// The new number of pods; nil to leave it as it is. ``finishRescale(failure:)`` reports the write's outcome.
  var replicas: Int64?
  /// The autoscaler with its new status.
  var autoscaler: Value
  var events: [PlanEvent] = []
  private(set) var proposals: [Proposal] = []
  /// The chosen size, once the target has it.
  private(set) var reached: Int64?

  /// Why `replicas` changes, for the event.
  private var cause: String = ""
  private let version: KubernetesVersion
  private let now: Timestamp

  private init(_ autoscaler: Value, _ version: KubernetesVersion, _ now: Timestamp) {
    self.autoscaler = autoscaler
    self.version = version
    self.now = now
  }

  /// - Parameters:
  ///   - scale: the target's.
  ///   - pods: the target's.
  ///   - problem: why the target's selector is unusable.
  ///   - metrics: what metrics.k8s.io tells of them, by name; or why it doesn't.
  ///   - answers: those of adapters, by the index in `spec.metrics`.
  ///   - pace: remembers what was recommended.
  static func decide(
    _ autoscaler: Value, scale: Value, pods: [PodView], problem: AutoscalerSelectors.Problem? = nil,
    metrics: Result<[String: Value], AutoscalerFailure>, answers: [Int: AdapterMetric.Answer] = [:],
    pace: inout ScalingPace, version: KubernetesVersion = .oldest, now: Timestamp
  ) -> AutoscalerPlan {
    var plan = AutoscalerPlan(autoscaler, version, now)
    let current = scale["spec"]["replicas"].integer ?? 0
    let range: ClosedRange<Int64> = range(of: autoscaler)
    pace.start(from: current, at: now)
    plan.autoscaler["status"]["currentReplicas"] = current > 0 ? Value(current) : .null
    if version.has(.hpaGeneration) {
      plan.autoscaler["status"]["observedGeneration"] = Value(AnyObjectView(autoscaler).generation)
    }
    plan.set(
      "AbleToScale", true, "SucceededGetScale", "the HPA controller was able to get the target's current scale")
    if ScaledToZero.holds(for: autoscaler) {
      plan.setScaledToZero(current == 0 || ScaledToZero.isAnnounced(by: autoscaler, now: now))
    }
    var desired = current
    let followsMetrics: Bool = followsMetrics(autoscaler, current: current, version: version)
    if !followsMetrics || problem != nil, !autoscaler["status"]["currentMetrics"].isNull {
      plan.autoscaler["status"].remove("currentMetrics")
    }
    if current == 0, !followsMetrics {
      plan.set(
        "ScalingActive", false, "ScalingDisabled",
        "scaling is disabled since the replica count of the target is zero")
    } else if current > range.upperBound {
      (desired, plan.cause) = (range.upperBound, "Current number of replicas above Spec.MaxReplicas")
    } else if current < range.lowerBound {
      (desired, plan.cause) = (range.lowerBound, "Current number of replicas below Spec.MinReplicas")
      // A raised minimum ends the autoscaler's own zero, even if no metric can be read without pods.
      if followsMetrics, problem == nil, let (recommended, metric) = plan.recommend(scale, pods, metrics, answers) {
        desired = max(desired, plan.follow(recommended, current, range, &pace))
        if recommended > 0 { plan.cause = "\(metric) above target" }
      }
    } else if let problem {
      plan.report(problem)
      return plan
    } else {
      guard let (recommended, metric) = plan.recommend(scale, pods, metrics, answers) else { return plan }
      desired = plan.follow(recommended, current, range, &pace)
      plan.cause = desired > current ? "\(metric) above target" : "All metrics below target"
    }
    if desired == current {
      plan.autoscaler["status"]["desiredReplicas"] = Value(desired)
      plan.reached = desired
    } else {
      plan.replicas = desired
    }
    return plan
  }

  /// Whether the metrics have a say at this size. They have none outside the range, or at a user's zero.
  static func followsMetrics(_ autoscaler: Value, current: Int64, version: KubernetesVersion) -> Bool {
    current == 0 && version.has(.hpaScaleToZero)
      ? ScaledToZero.mayLeave(autoscaler) : range(of: autoscaler).contains(current)
  }

  /// Announces a scale to zero in ``autoscaler``; see ``ScaledToZero``.
  ///
  /// - Returns: whether the status must be stored before the target is scaled.
  mutating func announceZero() -> Bool {
    guard replicas == 0, version.has(.hpaScaleToZero) else { return false }
    // The announcement's time starts again with each attempt.
    setScaledToZero(false)
    setScaledToZero(true)
    autoscaler["status"]["desiredReplicas"] = autoscaler["status"]["currentReplicas"]
    return true
  }

  mutating func setScaledToZero(_ isTrue: Bool) {
    guard version.has(.hpaScaleToZero) else { return }
    set(
      ScaledToZero.type, isTrue, isTrue ? "ScaledToZero" : "NotScaledToZero",
      "the HPA controller \(isTrue ? "scaled" : "did not scale") the workload to zero")
  }

  /// From `minReplicas` to `maxReplicas`.
  static func range(of autoscaler: Value) -> ClosedRange<Int64> {
    let least: Int64 = max(0, autoscaler["spec"]["minReplicas"].integer ?? 1)
    return least...max(least, autoscaler["spec"]["maxReplicas"].integer ?? least)
  }

  /// - Parameter failure: why ``replicas`` couldn't be written to the target.
  mutating func finishRescale(failure: String?) {
    guard let replicas else { return }
    let message: String = "New size: \(replicas); reason: \(cause)"
    if let failure {
      set(
        "AbleToScale", false, "FailedUpdateScale",
        "the HPA controller was unable to update the target scale: \(failure)")
      return warn("FailedRescale", "\(message); error: \(failure)")
    }
    autoscaler["status"]["desiredReplicas"] = Value(replicas)
    reached = replicas
    autoscaler["status"]["lastScaleTime"] = Value(now)
    set(
      "AbleToScale", true, "SucceededRescale", "the HPA controller was able to update the target scale to \(replicas)")
    setScaledToZero(replicas == 0)
    events.append(PlanEvent(reason: "SuccessfulRescale", message: message))
  }

  /// Where the target, or its number of pods, can't be found out.
  static func unscalable(_ autoscaler: Value, _ why: String, version: KubernetesVersion = .oldest, now: Timestamp)
    -> AutoscalerPlan
  {
    var plan = AutoscalerPlan(autoscaler, version, now)
    plan.set(
      "AbleToScale", false, "FailedGetScale",
      "the HPA controller was unable to get the target's current scale: \(why)")
    plan.warn("FailedGetScale", why)
    return plan
  }

  private mutating func set(_ type: String, _ isTrue: Bool, _ reason: String, _ message: String) {
    let generation: Int64 = AnyObjectView(autoscaler).generation
    autoscaler.setCondition(
      type, status: isTrue ? "True" : "False", reason: reason, message: message, now: now,
      extra: version.has(.hpaGeneration) && generation > 0 ? ["observedGeneration": Value(generation)] : [:])
  }

  private mutating func warn(_ reason: String, _ message: String) {
    events.append(PlanEvent(isWarning: true, reason: reason, message: message))
  }

  private mutating func report(_ problem: AutoscalerSelectors.Problem) {
    let (reason, message): (String, String) =
      switch problem {
      case .missing: ("SelectorRequired", "selector is required")
      case .invalid(let message): ("InvalidSelector", message)
      case .ambiguous(let message): ("AmbiguousSelector", message)
      }
    if problem == .missing {
      set("ScalingActive", false, "InvalidSelector", "the HPA target's scale is missing a selector")
    } else {
      set("ScalingActive", false, reason, message)
    }
    warn(reason, message)
    warn("FailedComputeMetricsReplicas", message)
  }

  // MARK: Metrics

  /// - Returns: how many pods the metrics want, and which of them wants most; nil where that can't be said.
  private mutating func recommend(
    _ scale: Value, _ pods: [PodView], _ metrics: Result<[String: Value], AutoscalerFailure>,
    _ answers: [Int: AdapterMetric.Answer]
  ) -> (replicas: Int64, metric: String)? {
    let current = scale["spec"]["replicas"].integer ?? 0
    let wanted = autoscaler["spec"]["metrics"].elements
    let tolerance: ScalingTolerance = ScalingTolerance(behavior: autoscaler["spec"]["behavior"])
    var best: (replicas: Int64, metric: String)?
    var failures: [(reason: String, message: String, context: String)] = []
    var values: [Value] = []
    let mayReachZero: Bool = version.has(.hpaScaleToZero) && Self.range(of: autoscaler).lowerBound == 0
    for (index, metric) in wanted.enumerated() {
      let type = metric["type"].string ?? ""
      do throws(AutoscalerFailure) {
        let (proposed, name, value) =
          if let custom = AdapterMetric(metric, namespace: AnyObjectView(autoscaler).namespace) {
            try custom.read(answers[index], scale: scale, pods: pods, tolerance: tolerance, now: now)
          } else {
            try Self.read(metric, type, current, pods, tolerance, now, metrics)
          }
        // A `value` target multiplies by the ready pods. That must not stop a pod that is still starting up from zero.
        let hasDemand: Bool = value[type.lowercased()]["current"]["value"].quantity ?? .zero > .zero
        let replicas: Int64 = hasDemand && mayReachZero ? max(proposed, 1) : proposed
        values.append(value)
        proposals.append(Proposal(type: type, replicas: replicas))
        if best.map({ replicas > $0.replicas }) ?? true { best = (replicas, name) }
      } catch {
        failures.append(("FailedGet\(type)Metric", error.message, Self.failureContext(of: metric)))
        proposals.append(Proposal(type: type, replicas: nil))
        // Readers pair the entries with `spec.metrics` by position.
        values.append(["type": ""])
      }
    }
    autoscaler["status"]["currentMetrics"] = values.isEmpty ? nil : .array(values)
    events += failures.map { PlanEvent(isWarning: true, reason: $0.reason, message: $0.message) }
    if let best, failures.isEmpty || best.replicas >= current {
      set(
        "ScalingActive", true, "ValidMetricFound",
        "the HPA was able to successfully calculate a replica count from \(best.metric)")
      return best
    }
    guard let first = failures.first else { return nil }
    set(
      "ScalingActive", false, first.reason, "the HPA was unable to compute the replica count: \(first.message)")
    warn(
      "FailedComputeMetricsReplicas",
      "invalid metrics (\(failures.count) invalid out of \(wanted.count)), first error is: "
        + "failed to get \(first.context): \(first.message)")
    return nil
  }

  /// How Kubernetes' event names a metric that can't be read.
  private static func failureContext(of metric: Value) -> String {
    switch metric["type"].string ?? "" {
    case "Resource": "\(metric["resource"]["name"].string ?? "") resource metric value"
    case "ContainerResource": "\(metric["containerResource"]["container"].string ?? "") container metric value"
    case "External": "\(metric["external"]["metric"]["name"].string ?? "") external metric value"
    case let type: "\(type.lowercased()) metric value"
    }
  }

  private static func read(
    _ metric: Value, _ type: String, _ current: Int64, _ pods: [PodView], _ tolerance: ScalingTolerance,
    _ now: Timestamp,
    _ metrics: Result<[String: Value], AutoscalerFailure>
  ) throws(AutoscalerFailure) -> (replicas: Int64, name: String, value: Value) {
    let member: String
    switch type {
    case "Resource": member = "resource"
    case "ContainerResource": member = "containerResource"
    default: throw AutoscalerFailure("unknown metric source type \"\(type)\"")
    }
    let source = metric[member]
    let resource = source["name"].string ?? ""
    let target: UsageEstimate.Target
    if let percent = source["target"]["averageUtilization"].integer {
      target = .percentOfRequests(percent)
    } else {
      target = .amount(source["target"]["averageValue"].quantity ?? .zero)
    }
    let isContainer = member == "containerResource"
    let estimate: UsageEstimate
    do throws(AutoscalerFailure) {
      estimate = try UsageEstimate.make(
        resource, container: isContainer ? source["container"].string : nil, target: target, current: current,
        pods: pods, metrics: try samples(metrics, of: resource), tolerance: tolerance, now: now)
    } catch {
      throw AutoscalerFailure("failed to get \(resource) \(estimateName(target)): \(error.message)").caused(by: error)
    }
    let average: Quantity = Quantity(milli: estimate.average, format: resource == "memory" ? .binary : .decimal)
    var value: Value = ["name": Value(resource), "current": ["averageValue": Value(average)]]
    if let percent = estimate.percent { value["current"]["averageUtilization"] = Value(percent) }
    if isContainer { value["container"] = source["container"] }
    let what = "\(resource) \(isContainer ? "container " : "")resource"
    let name = estimate.percent == nil ? "\(resource) resource" : "\(what) utilization (percentage of request)"
    return (estimate.replicas, name, ["type": Value(type), member: value])
  }

  /// What was measured, if anything was.
  private static func samples(
    _ metrics: Result<[String: Value], AutoscalerFailure>, of resource: String
  ) throws(AutoscalerFailure) -> [String: Value] {
    let why: String
    switch metrics {
    case .success(let samples) where !samples.isEmpty: return samples
    case .success: why = "no metrics returned from resource metrics API"
    case .failure(let failure): why = failure.message
    }
    throw AutoscalerFailure("unable to get metrics for resource \(resource): \(why)")
  }

  private static func estimateName(_ target: UsageEstimate.Target) -> String {
    if case .percentOfRequests = target { "utilization" } else { "usage" }
  }

  // MARK: Pace

  private mutating func follow(
    _ recommended: Int64, _ current: Int64, _ range: ClosedRange<Int64>, _ pace: inout ScalingPace
  ) -> Int64 {
    let (replicas, stabilized, bound) = pace.follow(
      recommended, current: current, behavior: autoscaler["spec"]["behavior"], range: range, now: now)
    if stabilized == recommended {
      set("AbleToScale", true, "ReadyForNewScale", "recommended size matches current size")
    } else if stabilized > recommended {
      set(
        "AbleToScale", true, "ScaleDownStabilized",
        "recent recommendations were higher than current one, applying the highest recent recommendation")
    } else {
      set(
        "AbleToScale", true, "ScaleUpStabilized",
        "recent recommendations were lower than current one, applying the lowest recent recommendation")
    }
    set("ScalingLimited", bound != .none, bound.rawValue, bound.message)
    return replicas
  }
}

extension ScalingPace.Bound {
  fileprivate var message: String {
    switch self {
    case .none: "the desired count is within the acceptable range"
    case .most: "the desired replica count is more than the maximum replica count"
    case .least: "the desired replica count is less than the minimum replica count"
    case .up: "the desired replica count is increasing faster than the maximum scale rate"
    case .down: "the desired replica count is decreasing faster than the maximum scale rate"
    }
  }
}
