import Primitives

/// One verification pass over the files that a restart would need: the log, then the newest snapshot. It reads in
/// steps, on any thread, while the log grows.
public struct Scrub: Sendable {
  /// The file that is being read.
  public enum Subject: Sendable, Equatable {
    case segment(generation: UInt64)
    case snapshot(SnapshotFile)
  }

  private var segments: ArraySlice<WriteAheadLog.Segment>
  /// Where the durable batches of the last segment ended when the pass began.
  private let end: UInt64
  private var snapshot: SnapshotFile?
  /// How many bytes of the current file have been verified.
  private var offset: UInt64 = 0
  /// The checksum of the last verified batch, or of the snapshot's bytes so far.
  private var checksum: UInt32 = 0
  /// The spare segments and the high-water mark, with their sizes. A restart needs nothing of their contents.
  private let otherFiles: [(path: String, size: UInt64)]
  /// The files among `otherFiles` that the last step found deleted or truncated.
  public private(set) var lostFiles: [String] = []

  /// Nil while the first batch of a segment is being written.
  public init?(_ log: borrowing WriteAheadLog, snapshot: SnapshotFile) {
    guard log.segments.last?.generation == log.durableGeneration else { return nil }
    segments = log.segments[...]
    end = log.appends.first?.offset ?? log.writeOffset
    self.snapshot = snapshot
    let mark: [(String, UInt64)] = log.markFile.exists ? [(log.markFile.path, UInt64(HighWaterMark.size))] : []
    otherFiles = log.spares.map { ($0.path, $0.capacity) } + mark
  }

  /// Nil at the end of the pass.
  public var subject: Subject? {
    segments.first.map { .segment(generation: $0.generation) } ?? snapshot.map { .snapshot($0) }
  }

  /// Goes on with the next file.
  public mutating func endFile() {
    if segments.popFirst() == nil { snapshot = nil }
    (offset, checksum) = (0, 0)
  }

  /// Verifies about `bytes` bytes. Blocks.
  ///
  /// - Throws: an error that describes the damage to `subject`. Ignore it if the file has been released since the pass
  ///   began.
  public mutating func step(bytes: Int, on fileSystem: any FileSystem) throws(PersistenceError) {
    // Every step looks, because the log leaves a damaged segment for a spare at once.
    lostFiles = []
    for (path, size) in otherFiles where try fileSystem.size(path) ?? 0 < size { lostFiles.append(path) }
    if let segment = segments.first {
      try verify(segment, bytes, fileSystem)
    } else if let snapshot {
      try verify(snapshot, bytes, fileSystem)
    }
  }

  private mutating func verify(_ segment: WriteAheadLog.Segment, _ count: Int, _ fileSystem: any FileSystem)
    throws(PersistenceError)
  {
    if offset == 0 {
      guard let header = try Self.header(of: segment, fileSystem),
        try fileSystem.size(segment.path) ?? 0 >= segment.capacity
      else { throw PersistenceError(.corrupt, "the segment's header or length is damaged", path: segment.path) }
      (offset, checksum) = (UInt64(SegmentHeader.size), header.chain)
    }
    if let next = segments.dropFirst().first {
      // If the next segment's header is damaged, the next step reports that, and this segment is abandoned along with
      // it.
      guard let chain = (try? Self.header(of: next, fileSystem))?.chain, chain != checksum else { return endFile() }
    } else if offset >= end {
      return endFile()
    }
    let start: UInt64 = offset
    var bytes: [UInt8] = try fileSystem.readUncached(segment.path, at: start, count: max(count, BatchHeader.size))
    let length: Int = bytes.withUnsafeBytes(BatchDecoder.claimedLength)
    if length > bytes.count, start + UInt64(length) <= segment.capacity {
      bytes = try fileSystem.readUncached(segment.path, at: start, count: length)
    }
    bytes.withUnsafeBytes { raw in
      while let batch = BatchDecoder.batch(
        in: raw, at: Int(offset - start), origin: start, generation: segment.generation),
        batch.previous == checksum
      {
        offset += UInt64(batch.stride)
        checksum = batch.checksum
      }
    }
    if offset == start { throw PersistenceError(.corrupt, "a batch is damaged", path: segment.path, offset: start) }
  }

  private static func header(of segment: WriteAheadLog.Segment, _ fileSystem: any FileSystem) throws(PersistenceError)
    -> SegmentHeader?
  {
    let bytes: [UInt8] = try fileSystem.readUncached(segment.path, at: 0, count: SegmentHeader.size)
    guard case .header(let header) = bytes.withUnsafeBytes(SegmentHeader.read) else { return nil }
    return header.generation == segment.generation ? header : nil
  }

  private mutating func verify(_ file: SnapshotFile, _ count: Int, _ fileSystem: any FileSystem)
    throws(PersistenceError)
  {
    // The last four bytes are the checksum of all others.
    let left: Int = Int(file.bytes - offset) - 4
    let bytes: [UInt8] = try fileSystem.readUncached(file.path, at: offset, count: left > 0 ? min(left, count) : 4)
    if left > 0, !bytes.isEmpty {
      checksum = CRC32C.checksum(bytes, seed: checksum)
      offset += UInt64(bytes.count)
      return
    }
    guard withUnsafeBytes(of: checksum.littleEndian, { $0.elementsEqual(bytes) }) else {
      throw PersistenceError(.corrupt, "the snapshot's checksum doesn't match", path: file.path)
    }
    endFile()
  }
}

extension WriteAheadLog {
  /// Whether a segment is part of the log, and not known to be damaged.
  public func relies(onSegment generation: UInt64) -> Bool {
    generation >= segments[0].generation && generation > damagedGeneration
  }

  /// Stops counting on the spares and the high-water mark at these paths. Background work creates new ones.
  public mutating func discard(lostFiles paths: [String]) {
    removals += spares.map(\.path).filter(paths.contains)
    spares.removeAll { paths.contains($0.path) }
    if paths.contains(markFile.path) { markFile.exists = false }
  }

  /// Abandons a damaged segment and all earlier ones. They are removed once `lastAbandonedIndex` is released.
  public mutating func abandon(segment generation: UInt64) { damagedGeneration = max(damagedGeneration, generation) }

  /// Whether the next batch starts a new segment because the current one is damaged. On a full disk the log keeps using
  /// the damaged segment.
  @inline(__always) public var isLeavingDamagedSegment: Bool { damagedGeneration >= durableGeneration && canLeave }

  private var canLeave: Bool { segments.last?.generation == damagedGeneration && !spares.isEmpty }

  /// The last entry in abandoned segments; nil if there is no such segment, or if one is still being written.
  public var lastAbandonedIndex: LogIndex? {
    guard damagedGeneration >= segments[0].generation, damagedGeneration < durableGeneration else { return nil }
    return extents.last { $0.generation <= damagedGeneration }?.last ?? .zero
  }
}
