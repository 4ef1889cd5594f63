import Prometheus

/// One series of a histogram. A hot path keeps it under a lock that it takes anyway.
public struct MetricHistogram: Sendable {
  /// In seconds: a millisecond, doubled until it exceeds the minute at which alerts fire.
  public static let durations: [Double] = (0..<18).map { Double(1 << $0) / 1_000 }

  private let bounds: [Double]
  /// One count for each bucket, plus one for values above the last bound.
  private var counts: [Int]
  private var sum: Double = 0

  /// - Parameter bounds: the buckets' upper bounds, in ascending order.
  public init(bounds: [Double] = MetricHistogram.durations) {
    self.bounds = bounds
    counts = Array(repeating: 0, count: bounds.count + 1)
  }

  public mutating func add(_ value: Double, times: Int = 1) {
    counts[bounds.firstIndex { value <= $0 } ?? bounds.count] += times
    sum += value * Double(times)
  }

  public mutating func add(_ duration: Duration) {
    let (seconds, attoseconds) = duration.components
    add(Double(seconds) + Double(attoseconds) / 1e18)
  }

  public func write(_ name: String, _ labels: String, to page: inout PrometheusText) {
    page.histogram(name, labels, bounds: bounds, counts: counts, sum: sum, spell: Self.spell)
  }

  /// Formats a bucket bound. Whole numbers have no decimal point, as in Go, because Prometheus rules select `le="1"`.
  public static func spell(_ bound: Double) -> String { Int(exactly: bound).map { "\($0)" } ?? "\(bound)" }
}
