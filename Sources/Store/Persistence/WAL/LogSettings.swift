import Primitives

/// Whose log it is. Every segment carries it, so that a directory mounted on the wrong member is refused.
public struct LogIdentity: Hashable, Sendable {
  public var clusterID: UInt64
  public var memberID: NodeID

  public init(clusterID: UInt64, memberID: NodeID) {
    self.clusterID = clusterID
    self.memberID = memberID
  }
}

/// What can be set about a write-ahead log. Every value may change from one start to the next.
public struct LogSettings: Hashable, Sendable {
  /// The size of a busy log's segment files in bytes.
  public var segmentBytes: UInt64
  /// The size of a quiet log's segment files. Half of the default holds the largest request that is allowed by default.
  public var smallestSegmentBytes: UInt64
  /// Segments kept ready beyond the one being written. Once preparing fails for want of space, half of the last one is
  /// the reserve, which keeps votes and membership changes going.
  public var preparedSegments: Int
  /// The most segments kept for reuse, unless more were put to use since the last release; what is released beyond that
  /// is removed.
  public var maximumSpareSegments: Int
  /// Batches of at least this many bytes are compressed, if that makes them smaller; nil never does.
  public var compressionThreshold: Int?

  public init(
    segmentBytes: UInt64 = 64 << 20, preparedSegments: Int = 2, maximumSpareSegments: Int = 4,
    compressionThreshold: Int? = 64 << 10, smallestSegmentBytes: UInt64 = 4 << 20
  ) {
    self.segmentBytes = max(segmentBytes, 1 << 10)
    self.smallestSegmentBytes = max(smallestSegmentBytes, 1 << 10)
    self.preparedSegments = max(preparedSegments, 1)
    self.maximumSpareSegments = max(maximumSpareSegments, preparedSegments)
    self.compressionThreshold = compressionThreshold
  }
}

extension WriteAheadLog {
  /// The bounds of everything that could otherwise grow.
  public enum Limits {
    /// The longest batch, and so the most memory that one damaged length can ask for.
    public static let batchBytes = 1 << 30
    /// The bytes of log that one entry of the in-memory position index covers: what a read of old
    /// entries may fetch in vain, against 48 bytes of memory for each.
    public static let extentBytes: UInt64 = 64 << 10
    /// Batch buffers kept for reuse, and the largest that is worth keeping.
    public static let pooledBuffers = 4
    public static let pooledBufferBytes = 32 << 20
    /// The copies of dropped tails that are kept, and the bytes in each, unless the torn batch is longer.
    public static let droppedTails: Int = 5
    public static let droppedTailBytes: Int = 1 << 20
  }
}
