import Primitives

/// Several duration histograms (series) with the same buckets. Each bucket's upper bound is twice the previous one.
///
/// Recording is a few instructions without a loop or a floating-point number: it is done for every write.
struct DurationTable: Sendable {
  /// Nanoseconds of the first bound.
  private let first: UInt64
  private let bounds: Int
  /// The bucket counts of each series, not cumulative: one per bound, and one for durations above the last bound.
  private var counts: [UInt64]
  /// The sum of each series' durations, in nanoseconds.
  private var sums: [UInt64]

  init(series: Int, firstBound: Duration, bounds: Int) {
    first = firstBound.wholeNanoseconds
    self.bounds = bounds
    counts = Array(repeating: 0, count: series * (bounds + 1))
    sums = Array(repeating: 0, count: series)
  }

  /// Records the same duration `times` times.
  @inline(__always)
  mutating func record(_ series: Int, nanoseconds: UInt64, times: Int = 1) {
    let units = nanoseconds / first
    // A bucket's upper bound is inclusive.
    let above = units &* first == nanoseconds && units > 0 ? units &- 1 : units
    let bucket = min(bounds, UInt64.bitWidth &- above.leadingZeroBitCount)
    counts[series &* (bounds &+ 1) &+ bucket] &+= UInt64(truncatingIfNeeded: times)
    sums[series] &+= nanoseconds &* UInt64(truncatingIfNeeded: times)
  }

  mutating func add(_ other: DurationTable) {
    for index in counts.indices { counts[index] &+= other.counts[index] }
    for index in sums.indices { sums[index] &+= other.sums[index] }
  }

  /// The upper bounds in seconds.
  var upperBounds: [Double] { (0..<bounds).map { Double(first << UInt64($0)) / 1e9 } }

  /// The bucket counts of a series and their sum in seconds; nil if the series is empty.
  func histogram(of series: Int) -> (counts: [UInt64], sum: Double)? {
    let own = counts[(series * (bounds + 1))..<((series + 1) * (bounds + 1))]
    return own.contains { $0 > 0 } ? (Array(own), Double(sums[series]) / 1e9) : nil
  }
}
