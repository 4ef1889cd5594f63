/// The longest time that a request may wait for others, so that they share a log entry or a ReadIndex round.
///
/// Larger batches save CPU time, which shortens queues only while the processor is the bottleneck. So the wait is zero
/// at all other times. A slow disk needs no wait: requests collect while the log is written.
///
/// `GroupCommit` and `ReadPace` end a wait early when the requests that they expect have come.
public struct BatchWait: Sendable, Equatable {
  public static let zero: BatchWait = BatchWait(nanoseconds: 0)

  public let nanoseconds: UInt64

  @inlinable public init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }
}
