import Histogram

/// One bar of a latency histogram: the requests that took longer than the previous bucket's bound, up to this one's.
struct LatencyBucket: Codable, Equatable, Sendable {
  var upToMilliseconds: Double
  var count: UInt64

  /// Six bounds for each power of ten, in nanoseconds, from 10 µs to beyond `Recorder.longestLatency`. They are the
  /// same in every run, so that two histograms can be compared.
  private static let bounds: [UInt64] = sequence(first: UInt64(1_000)) { $0 * 10 }.prefix(8)
    .flatMap { unit in [10, 15, 20, 30, 50, 70].map { $0 * unit } }

  /// The buckets from the fastest request's to the slowest's.
  static func all(of latencies: Histogram<UInt64>) -> [LatencyBucket] {
    var counts = [UInt64](repeating: 0, count: bounds.count)
    for step in latencies.recordedValues() {
      counts[bounds.firstIndex { step.value <= $0 } ?? bounds.count - 1] += step.countAddedInThisIterationStep
    }
    guard let first = counts.firstIndex(where: { $0 > 0 }), let last = counts.lastIndex(where: { $0 > 0 })
    else { return [] }
    return (first...last).map { LatencyBucket(upToMilliseconds: Double(bounds[$0]) / 1e6, count: counts[$0]) }
  }
}
