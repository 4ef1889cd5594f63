/// Fits the chunks of one snapshot transfer to the link: how large the next one is, and when a chunk counts as lost.
///
/// Chunks share their connection with heartbeats, so a chunk must occupy the link for much less than an election
/// time-out. The transfer starts with small chunks and doubles them while they pass quickly. What counts is a chunk's time
/// beyond that of the quickest one, which leaves out the link's latency: a long link needs large chunks.
///
///     4 Mbit/s     16, 32, 64, 128, 128, 128 ... KiB
///     1 Gbit/s     16, 32, 64, 128, 256, 512, 1024, 1024 ... KiB
///
/// A chunk without an answer may only be slow. So it is repeated at the smallest size, and less and less often.
struct SnapshotPace {
  /// The first chunk, and a repeated one: a quarter of a second at 512 kbit/s.
  static let smallestChunkBytes: Int = 16 << 10
  /// Chunks grow while they take less than the lower bound, and shrink while they take more than the upper one.
  static let transmissionTime: ClosedRange<Duration> = Duration.milliseconds(125)...Duration.milliseconds(375)
  /// Short enough for two attempts within ``ReplicaLimits/snapshotSilence``.
  static let longestTimeout: Duration = .seconds(4)

  private(set) var chunkBytes: Int
  /// How long a chunk may stay unanswered before it is repeated.
  private(set) var timeout: Duration = ReplicaLimits.snapshotRetry
  private let sizes: ClosedRange<Int>
  /// The shortest round trip so far.
  private var quickest: Duration?

  init(largestChunkBytes: Int) {
    sizes = min(Self.smallestChunkBytes, largestChunkBytes)...largestChunkBytes
    chunkBytes = sizes.lowerBound
  }

  /// The follower has stored a chunk, this long after the chunk before it.
  mutating func answered(after roundTrip: Duration) {
    let latency = min(quickest ?? roundTrip, roundTrip)
    quickest = latency
    if roundTrip - latency < Self.transmissionTime.lowerBound {
      chunkBytes = min(chunkBytes * 2, sizes.upperBound)
    } else if roundTrip - latency > Self.transmissionTime.upperBound {
      chunkBytes = max(chunkBytes / 2, sizes.lowerBound)
    }
    timeout = min(max(roundTrip * 2, ReplicaLimits.snapshotRetry), Self.longestTimeout)
  }

  mutating func timedOut() {
    chunkBytes = sizes.lowerBound
    timeout = min(timeout * 2, Self.longestTimeout)
  }
}
