import CommonKinds
import KubeAPI

/// How readily and how fast the number of pods follows what the metrics recommend.
///
/// Metrics jump, and pods take time to start; so the recommendations of a while are looked at together (the
/// *stabilisation window*): it goes down to the highest of them and up to the lowest. Then each *policy* bounds what may
/// change within its period, in pods or per cent.
///
/// An autoscaler without `behavior` has simpler rules: it heads for the highest recommendation of five minutes, and each
/// step at most doubles the pods, or reaches four.
///
/// Source: Kubernetes, "Horizontal Pod Autoscaling", configurable scaling behavior.
struct ScalingPace {
  private struct Moment {
    var time: Timestamp
    /// Recommended pods; or, of a change, pods added.
    var count: Int64
  }

  /// Why the recommended number isn't taken, by the reasons of Kubernetes' conditions.
  enum Bound: String {
    case none = "DesiredWithinRange"
    case most = "TooManyReplicas"
    case least = "TooFewReplicas"
    case up = "ScaleUpLimit"
    case down = "ScaleDownLimit"
  }

  /// Kept no longer than the longest period and window that there may be.
  private static let memory = Duration.seconds(3_600)
  /// How long a lower recommendation must have lasted where `behavior` says nothing.
  private static let downWindow: Int64 = 300

  private var recommendations: [Moment] = []
  private var changes: [Moment] = []

  /// The size that the controller first finds counts as a recommendation, so that a restart causes no sudden scale-down.
  mutating func start(from current: Int64, at now: Timestamp) {
    if recommendations.isEmpty { recommendations.append(Moment(time: now, count: current)) }
  }

  /// Remembers that the number of pods was changed.
  mutating func note(change difference: Int64, at now: Timestamp) {
    changes.removeAll { now.since($0.time) > Self.memory }
    changes.append(Moment(time: now, count: difference))
  }

  /// - Parameters:
  ///   - recommended: by the metrics.
  ///   - behavior: the autoscaler's `spec.behavior`.
  ///   - range: from `minReplicas` to `maxReplicas`.
  /// - Returns: the new size, the recommendation after the windows, and the bound that separates the two.
  mutating func follow(
    _ recommended: Int64, current: Int64, behavior: Value, range: ClosedRange<Int64>, now: Timestamp
  ) -> (replicas: Int64, stabilized: Int64, bound: Bound) {
    let up = behavior["scaleUp"].isNull ? AutoscalerBehavior.scaleUp : behavior["scaleUp"]
    let down = behavior["scaleDown"].isNull ? AutoscalerBehavior.scaleDown : behavior["scaleDown"]
    recommendations.removeAll { now.since($0.time) > Self.memory }
    recommendations.append(Moment(time: now, count: recommended))
    func recent(_ rules: Value, _ standard: Int64) -> [Int64] {
      let seconds = rules["stabilizationWindowSeconds"].integer ?? standard
      return recommendations.filter { now.since($0.time) < .seconds(seconds) }.map(\.count)
    }
    let lowest = recent(up, 0).min() ?? recommended
    let highest = recent(down, Self.downWindow).max() ?? recommended
    let stable = behavior.isNull ? highest : min(max(current, lowest), highest)
    let most: Int64 = behavior.isNull ? max(2 * current, 4) : max(current, farthest(up, from: current, isUp: true, now))
    let least: Int64 = behavior.isNull ? 0 : min(current, farthest(down, from: current, isUp: false, now))
    if stable > most, most < range.upperBound { return (most, stable, .up) }
    if stable < least, least > range.lowerBound { return (least, stable, .down) }
    if stable > range.upperBound { return (range.upperBound, stable, .most) }
    if stable < range.lowerBound { return (range.lowerBound, stable, .least) }
    return (stable, stable, .none)
  }

  /// How far the policies let the number go, counted from where it was when each one's period began.
  private func farthest(_ rules: Value, from current: Int64, isUp: Bool, _ now: Timestamp) -> Int64 {
    let select = rules["selectPolicy"].string ?? "Max"
    guard select != "Disabled" else { return current }
    let limits = rules["policies"].elements.map { policy in
      let period = Duration.seconds(policy["periodSeconds"].integer ?? 0)
      let changed = changes.filter { now.since($0.time) < period }.reduce(0) { $0 + $1.count }
      let start = current - changed
      let value = policy["value"].integer ?? 0
      if policy["type"] == "Pods" { return isUp ? start + value : start - value }
      // Up to the next whole pod, whichever way.
      let pods: Double = Double(start) * (1 + Double(isUp ? value : -value) / 100)
      return Int64(replicas: pods.rounded(isUp ? .up : .down))
    }
    let isFar = select == "Max"
    return (isUp == isFar ? limits.max() : limits.min()) ?? current
  }
}
