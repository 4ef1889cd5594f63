/// Says how long ago an object was written, from its revision and the reader's own clock.
///
/// The times inside an object are those of its writer's clock, which may be minutes off. But a reader that notes every
/// few seconds which revision it has reached knows when it first saw each write.
public struct WriteTimeline: Sendable {
  /// At one sample in 2 s, this covers the hour that an event lives.
  private static let mostSamples: Int = 2_048
  /// Samples that are closer are merged, so that frequent readers don't shorten the timeline.
  private static let resolution: Duration = .seconds(1)

  /// Both ascending. By `time`, the reader had seen all writes up to `revision`.
  private var samples: [(revision: Int64, time: Duration)] = []
  /// When the reader began to look.
  public private(set) var beginning: Duration?

  public init() {}

  /// - Parameter now: a time of a clock that is never set.
  public mutating func reached(_ revision: Int64, at now: Duration) {
    // A restore may take the store's revision back.
    if revision < samples.last?.revision ?? revision { self = WriteTimeline() }
    beginning = beginning ?? now
    guard revision != samples.last?.revision else { return }
    if samples.count > 2, now - samples[samples.count - 2].time < Self.resolution { samples.removeLast() }
    samples.append((revision, now))
    if samples.count > 2 * Self.mostSamples { samples.removeFirst(Self.mostSamples) }
  }

  /// The least age of a write. O(log n).
  ///
  /// - Returns: also whether the write was seen, so that it is at most one pause between two samples older.
  public func age(of revision: Int64, at now: Duration) -> (age: Duration, isExact: Bool) {
    var (low, high): (Int, Int) = (0, samples.count)
    while low < high {
      let middle: Int = (low + high) / 2
      if samples[middle].revision < revision { low = middle + 1 } else { high = middle }
    }
    return (low < samples.count ? now - samples[low].time : .zero, low > 0)
  }
}
