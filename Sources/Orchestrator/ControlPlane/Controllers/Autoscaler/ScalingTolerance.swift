import KubeAPI

/// How far a metric may be from its target before an autoscaler acts: `behavior.*.tolerance`, or a tenth.
struct ScalingTolerance {
  private let ratios: ClosedRange<Double>

  init(behavior: Value) {
    // Each bound is rounded once, as a ratio is, so a metric exactly on a bound is tolerated.
    func bound(_ direction: String, sign: Double) -> Double {
      (1e9 + sign * Double(max(behavior[direction]["tolerance"].quantity?.nanoUnits ?? 100_000_000, 0))) / 1e9
    }
    ratios = bound("scaleDown", sign: -1)...bound("scaleUp", sign: 1)
  }

  /// - Parameter ratio: the metric divided by its target.
  func allows(_ ratio: Double) -> Bool { ratios.contains(ratio) }
}
