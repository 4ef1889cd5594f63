import Primitives
import Raft

// Where the log ends
// ==================
//
// The problem. The chain of batches proves that nothing is missing before the last valid batch, but not that this batch
// was the last. A log whose end is damaged, or whose newest segment is gone, looks like a shorter log.
//
// The design. Two records answer that question, and neither costs an ordinary append a sync.
//
// - The *high-water mark* is a small file that says how far the log has been synced. It is overwritten after each
//   batch's sync, so it is never ahead of a sound log, and a log that ends before it is damaged. The mark itself is
//   synced at a stop, and after a batch that does more than add entries: one that begins a segment, changes the term,
//   the vote or the membership, or replaces entries. Otherwise it reaches the disk when the kernel writes it back.
// - The *trailer* is written behind each batch, in the same write, and the next batch overwrites it. A valid trailer
//   shows that no later write has left a trace.
//
//     ┌────────┬───────┬───────┬───────┬─────────┐
//     │ header │ batch │ batch │ batch │ trailer │
//     └────────┴───────┴───────┴───────┴─────────┘
//                      ▲               ▲
//                      │               the mark after a stop, or after the process was killed
//                      the mark after a power loss
//
// After a power loss, a log that ends beyond the mark and without a trailer has a *doubtful tail*: either a write was
// torn, or synced batches were damaged. Only the other members can say which (`RaftCore+LostEntries`). Such a tail held
// nothing but further entries from the leader of the member's term.

/// The file that records how far a log has been synced. `Docs/Internals/Formats/WAL.md` has the table.
struct HighWaterMark: Equatable, Sendable {
  static let size: Int = 72
  private static let magic: UInt64 = 0x0A4D_5748_4C54_524D  // "MRTLHWM\n" read little-endian
  private static let version: UInt32 = 1

  var identity: LogIdentity
  /// The segment of the last synced batch, and the offset at which that batch ends.
  var generation: UInt64
  var offset: UInt64
  /// The log's last entry at that offset. Only messages use it.
  var lastIndex: LogIndex
  /// See ``RecoveredLog/doubtTerm``.
  var doubtTerm: Term?
  /// See ``RecoveredLog/isTorn``.
  var isTorn: Bool = false
  /// Whether the member has stopped in order, so that it acknowledged nothing beyond the mark.
  var isClosed: Bool = false

  enum Reading: Sendable {
    case mark(HighWaterMark)
    /// There is no file, as in the logs of earlier releases, or the file was left by another member.
    case missing
    case damaged(PersistenceError)

    var mark: HighWaterMark? { if case .mark(let mark) = self { mark } else { nil } }
  }

  func encode(into target: UnsafeMutableRawPointer) {
    func put(_ value: some FixedWidthInteger, _ offset: Int) {
      withUnsafeBytes(of: value.littleEndian) {
        (target + offset).copyMemory(from: $0.baseAddress!, byteCount: $0.count)
      }
    }
    put(Self.magic, 0)
    put(Self.version, 8)
    put(UInt32(isClosed ? 1 : 0) | UInt32(isTorn ? 2 : 0), 12)
    put(identity.clusterID, 16)
    put(identity.memberID.rawValue, 24)
    put(generation, 32)
    put(offset, 40)
    put(lastIndex.rawValue, 48)
    put(doubtTerm?.rawValue ?? 0, 56)
    put(UInt32(0), 64)
    put(CRC32C.checksum(UnsafeRawBufferPointer(start: target, count: Self.size - 4)), Self.size - 4)
  }

  private static func decode(_ bytes: UnsafeRawBufferPointer) -> HighWaterMark? {
    func get<Value: FixedWidthInteger>(_ offset: Int, _ type: Value.Type = Value.self) -> Value {
      Value(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: Value.self))
    }
    guard bytes.count == size, get(0) == magic, get(8) == version,
      get(size - 4) == CRC32C.checksum(UnsafeRawBufferPointer(rebasing: bytes[..<(size - 4)]))
    else { return nil }
    return HighWaterMark(
      identity: LogIdentity(clusterID: get(16), memberID: NodeID(get(24))), generation: get(32), offset: get(40),
      lastIndex: LogIndex(get(48)), doubtTerm: get(56, UInt64.self) == 0 ? nil : Term(get(56)),
      isTorn: get(12, UInt32.self) & 2 != 0, isClosed: get(12, UInt32.self) & 1 != 0)
  }

  /// Blocks, as does `write`.
  static func read(in directory: String, of identity: LogIdentity, on fileSystem: some FileSystem)
    throws(PersistenceError) -> Reading
  {
    let path: String = WriteAheadLog.highWaterMarkPath(in: directory)
    let bytes: [UInt8]
    do { bytes = try fileSystem.read(path, at: 0, count: size + 1) } catch {
      if error.code == .missing { return .missing }
      guard error.isBadSector else { throw error }
      return .damaged(error)
    }
    // A crash may come between the file's creation and its first write.
    if bytes.allSatisfy({ $0 == 0 }) { return .missing }
    guard let mark = bytes.withUnsafeBytes(decode) else {
      return .damaged(PersistenceError(.corrupt, "the log's high-water mark is damaged", path: path))
    }
    return mark.identity == identity ? .mark(mark) : .missing
  }

  /// Overwrites the file in place, which needs no free space, and syncs it.
  func write(to path: String, on fileSystem: some FileSystem) throws(PersistenceError) {
    let buffer: DiskBuffer = DiskBuffer(capacity: Self.size)
    encode(into: buffer.base)
    try fileSystem.perform([
      .write(path: path, offset: 0, bytes: .buffer(buffer, start: 0, count: Self.size)), .syncData(path: path),
    ])
  }

  /// The operations that replace the file by an empty one, and close any descriptor of the old one.
  static func creation(at path: String, in directory: String) -> [FileOperation] {
    [.remove(path: path), .allocate(path: path, size: UInt64(size)), .syncDirectory(path: directory)]
  }

  /// The damage of a log that ends at `offset` of the segment at `path`; nil if that log reaches the mark.
  func shortfall(generation: UInt64, offset: UInt64, path: String) -> PersistenceError? {
    guard (generation, offset) < (self.generation, self.offset) else { return nil }
    let cause: String =
      generation < self.generation
      ? "the log's newest segment is missing, empty or an older copy" : "the end of the log is damaged or an older copy"
    var error: PersistenceError = PersistenceError(
      .corrupt, "\(cause): the log was synced through entry \(lastIndex), but it ends earlier", path: path,
      offset: offset)
    error.isLostTail = true
    return error
  }

  /// Whether a log that ends without a trailer may have lost batches beyond this mark.
  static func leavesDoubt(_ reading: Reading) -> Bool {
    switch reading {
    // If a log goes on beyond a closed mark, an earlier release has written that part, without trailers.
    case .mark(let mark): !mark.isClosed
    case .missing: false
    case .damaged: true
    }
  }
}

/// The eight bytes behind a segment's last batch. A batch that fills its segment has none.
enum Trailer {
  static let size: Int = 8

  /// The trailer at `offset` of a segment, behind the batch whose checksum is `chain`.
  static func value(generation: UInt64, offset: UInt64, chain: UInt32) -> UInt64 {
    let seed: UInt32 = BatchHeader.seed(generation: generation, offset: offset)
    let checksum: UInt32 = withUnsafeBytes(of: chain.littleEndian) { CRC32C.checksum($0, seed: seed) }
    return (0x0A44_4E45 << 32 | UInt64(checksum)).littleEndian  // "END\n" follows the checksum.
  }

  /// Whether the batches of a whole segment certainly end at `offset`.
  static func ends(_ segment: UnsafeRawBufferPointer, at offset: Int, generation: UInt64, chain: UInt32) -> Bool {
    offset + size > segment.count
      || segment.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
        == value(generation: generation, offset: UInt64(offset), chain: chain)
  }
}
