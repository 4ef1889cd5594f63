import HTTP2
import Primitives

/// Request durations, as etcd 3.7 reports them in `etcd_server_request_duration_seconds`, and etcd 3.6 for reads in
/// `etcd_server_range_duration_seconds`.
///
/// Reading the clock twice per call would add a tenth to the time of a small read. But calls arrive and are answered in
/// batches. So a call's time starts when its bytes were received, and ends with its batch: for writes when the replica
/// has returned their results, and for reads when the last read from the same view has been answered.
struct RequestTimes: Sendable {
  /// Two series, failed and succeeded, for each method and for read-only transactions.
  private var requests = DurationTable(
    series: 2 * (EtcdMethod.allCases.count + 1), firstBound: .milliseconds(1), bounds: 14)
  /// Two series of Range durations: failed and succeeded.
  private var ranges = DurationTable(series: 2, firstBound: .microseconds(100), bounds: 20)

  var slowReads: SlowReads?

  private static let readOnlyTransaction = EtcdMethod.allCases.count

  /// Records one call that was timed individually, such as a write that went through the log.
  @inline(__always)
  mutating func record(_ method: EtcdMethod, isOK: Bool, nanoseconds: UInt64) {
    requests.record(2 &* method.rawValue &+ (isOK ? 1 : 0), nanoseconds: nanoseconds)
  }

  /// Records a large Range that was read in steps, interleaved with other requests.
  mutating func recordRange(nanoseconds: UInt64) {
    record(.range, isOK: true, nanoseconds: nanoseconds)
    ranges.record(1, nanoseconds: nanoseconds)
    slowReads?.check(nanoseconds: nanoseconds, "one large read-only range")
  }

  /// Reads that were answered together.
  ///
  /// - Parameters:
  ///   - waiting: nanoseconds from the reads' arrival until the last one was answered.
  ///   - reading: nanoseconds spent executing all the reads.
  mutating func record(_ reads: ReadTally, waiting: UInt64, reading: UInt64) {
    if reads.count > 0 { slowReads?.check(nanoseconds: waiting, "read-only requests: \(reads.count)") }
    let share = reading / UInt64(max(reads.count, 1))
    func record(_ times: Int, _ method: Int, isOK: Int) {
      if times == 0 { return }
      requests.record(2 &* method &+ isOK, nanoseconds: waiting, times: times)
      if method == EtcdMethod.range.rawValue { ranges.record(isOK, nanoseconds: share, times: times) }
    }
    record(reads.ranges, EtcdMethod.range.rawValue, isOK: 1)
    record(reads.failedRanges, EtcdMethod.range.rawValue, isOK: 0)
    record(reads.transactions, Self.readOnlyTransaction, isOK: 1)
    record(reads.failedTransactions, Self.readOnlyTransaction, isOK: 0)
  }

  mutating func add(_ other: RequestTimes) {
    requests.add(other.requests)
    ranges.add(other.ranges)
  }

  func addMetrics(to page: inout PrometheusPage) {
    func success(_ series: Int) -> String { "success=\"\(series % 2 == 1)\"" }
    page.histogram(
      "etcd_server_request_duration_seconds", "Request latency, measured per batch.",
      bounds: requests.upperBounds,
      (0...(2 * Self.readOnlyTransaction + 1)).compactMap { series in
        requests.histogram(of: series).map {
          ("\(success(series)),type=\"\(Self.name(series / 2))\"", $0.counts, $0.sum)
        }
      })
    page.histogram(
      "etcd_server_range_duration_seconds", "Range read latency, averaged per batch.",
      bounds: ranges.upperBounds,
      (0...1).compactMap { series in ranges.histogram(of: series).map { (success(series), $0.counts, $0.sum) } })
  }

  /// The request's type as etcd calls it.
  private static func name(_ place: Int) -> String {
    guard let method = EtcdMethod(rawValue: place) else { return "ReadonlyTxn" }
    let name = method.name
    if method == .compact { return "Compaction" }
    return name.hasPrefix("User") || name.hasPrefix("Role") ? "Auth" + name : name
  }
}

/// Reads that were answered and are not timed yet.
struct ReadTally {
  var ranges = 0
  var failedRanges = 0
  var transactions = 0
  var failedTransactions = 0

  var count: Int { ranges &+ failedRanges &+ transactions &+ failedTransactions }
}
