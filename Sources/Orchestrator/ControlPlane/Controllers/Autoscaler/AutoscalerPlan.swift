import KubeAPI
import Primitives

/// What an autoscaler's controller does next: how many pods there should be, and what the status says of why.
///
/// Of several metrics the one that wants most pods counts; one that can't be read keeps the number from falling.
/// Source: Kubernetes, "Horizontal Pod Autoscaling".
struct AutoscalerPlan: Equatable {
  /// The new number of pods; nil to leave it as it is.
  var replicas: Int64?
  /// The autoscaler with its new status.
  var autoscaler: Value
  var events: [JobPlan.Event] = []

  private let now: Timestamp

  private init(_ autoscaler: Value, _ now: Timestamp) {
    self.autoscaler = autoscaler
    self.now = now
  }

  /// - Parameters:
  ///   - scale: the target's.
  ///   - pods: the target's.
  ///   - metrics: what metrics.k8s.io tells of them, by name; or why it doesn't.
  ///   - answers: those of adapters, by the index in `spec.metrics`.
  ///   - pace: remembers what was recommended.
  static func decide(
    _ autoscaler: Value, scale: Value, pods: [PodView], metrics: Result<[String: Value], AutoscalerFailure>,
    answers: [Int: AdapterMetric.Answer] = [:], pace: inout ScalingPace, now: Timestamp
  ) -> AutoscalerPlan {
    var plan = AutoscalerPlan(autoscaler, now)
    let spec = autoscaler["spec"]
    let current = scale["spec"]["replicas"].integer ?? 0
    let least = max(0, spec["minReplicas"].integer ?? 1)
    let range = least...max(least, spec["maxReplicas"].integer ?? least)
    plan.autoscaler["status"]["currentReplicas"] = Value(scale["status"]["replicas"].integer ?? 0)
    plan.set(
      "AbleToScale", true, "SucceededGetScale", "the HPA controller was able to get the target's current scale")
    var desired = current
    var reason = ""
    if current == 0, least > 0 {
      plan.set(
        "ScalingActive", false, "ScalingDisabled",
        "scaling is disabled since the replica count of the target is zero")
    } else if current > range.upperBound {
      (desired, reason) = (range.upperBound, "Current number of replicas above Spec.MaxReplicas")
    } else if current < range.lowerBound {
      (desired, reason) = (range.lowerBound, "Current number of replicas below Spec.MinReplicas")
    } else if let (recommended, metric) = plan.recommend(scale, pods, metrics, answers) {
      desired = plan.follow(recommended, current, range, &pace)
      reason = desired > current ? "\(metric) above target" : "All metrics below target"
    }
    plan.autoscaler["status"]["desiredReplicas"] = Value(desired)
    guard desired != current else { return plan }
    plan.replicas = desired
    plan.autoscaler["status"]["lastScaleTime"] = Value(now)
    plan.set(
      "AbleToScale", true, "SucceededRescale",
      "the HPA controller was able to update the target scale to \(desired)")
    plan.events.append(
      JobPlan.Event(reason: "SuccessfulRescale", message: "New size: \(desired); reason: \(reason)"))
    return plan
  }

  /// Where the target, or its number of pods, can't be found out.
  static func unscalable(_ autoscaler: Value, _ why: String, now: Timestamp) -> AutoscalerPlan {
    var plan = AutoscalerPlan(autoscaler, now)
    plan.set(
      "AbleToScale", false, "FailedGetScale",
      "the HPA controller was unable to get the target's current scale: \(why)")
    plan.events.append(JobPlan.Event(isWarning: true, reason: "FailedGetScale", message: why))
    return plan
  }

  private mutating func set(_ type: String, _ isTrue: Bool, _ reason: String, _ message: String) {
    autoscaler.setCondition(
      type, status: isTrue ? "True" : "False", reason: reason, message: message, now: now)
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
    var failures: [(reason: String, message: String)] = []
    var values: [Value] = []
    for (index, metric) in wanted.enumerated() {
      let type = metric["type"].string ?? ""
      do throws(AutoscalerFailure) {
        let (replicas, name, value) =
          if let custom = AdapterMetric(metric, namespace: AnyObjectView(autoscaler).namespace) {
            try custom.read(answers[index], scale: scale, pods: pods, tolerance: tolerance, now: now)
          } else {
            try Self.read(metric, type, current, pods, tolerance, now, metrics)
          }
        values.append(value)
        if best.map({ replicas > $0.replicas }) ?? true { best = (replicas, name) }
      } catch {
        failures.append(("FailedGet\(type)Metric", error.message))
        // Readers pair the entries with `spec.metrics` by position.
        values.append(["type": ""])
      }
    }
    autoscaler["status"]["currentMetrics"] = values.isEmpty ? nil : .array(values)
    events += failures.map { JobPlan.Event(isWarning: true, reason: $0.reason, message: $0.message) }
    if let best, failures.isEmpty || best.replicas >= current {
      set(
        "ScalingActive", true, "ValidMetricFound",
        "the HPA was able to successfully calculate a replica count from \(best.metric)")
      return best
    }
    guard let first = failures.first else { return nil }
    set(
      "ScalingActive", false, first.reason, "the HPA was unable to compute the replica count: \(first.message)")
    events.append(
      JobPlan.Event(
        isWarning: true, reason: "FailedComputeMetricsReplicas",
        message: "invalid metrics (\(failures.count) invalid out of \(wanted.count)), first error is: \(first.message)"
      ))
    return nil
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
    var value: Value = [
      "name": Value(resource), "current": ["averageValue": Value(estimate.average.roundedUpToMilli())],
    ]
    if let percent = estimate.percent { value["current"]["averageUtilization"] = Value(percent) }
    if isContainer { value["container"] = source["container"] }
    let what = "\(resource) \(isContainer ? "container " : "")resource"
    let name = estimate.percent == nil ? what : "\(what) utilization (percentage of request)"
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
    let (replicas, isStabilized, bound) = pace.follow(
      recommended, current: current, behavior: autoscaler["spec"]["behavior"], range: range, now: now)
    if !isStabilized {
      set("AbleToScale", true, "ReadyForNewScale", "recommended size matches current size")
    } else if recommended < current {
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
