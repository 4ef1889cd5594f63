import Primitives

// Torn or damaged?
// ================
//
// A crash interrupts one write at most. Each sector of that write then has either its new bytes or its old ones, and a
// write that the kernel cuts short has a prefix of its new bytes. Had the first sector kept its old bytes, the previous
// trailer would still be there. So a torn write leaves a sound batch header, some old bytes, and no trace of a later
// batch.
//
// Damage can leave the same bytes, so the shape proves nothing. It only decides whether a member waits for an absent
// voter with a timeout or without: see `RaftCore+LostEntries`.

/// The bytes behind a segment's last valid batch, where a trailer should be.
struct BrokenTail {
  private static let sectorBytes: Int = 512
  private static let blockBytes: Int = 4096
  /// A segment that ends with this many zeros has not been used before.
  private static let unusedBytes: Int = 64 << 10

  let segment: UnsafeRawBufferPointer
  let generation: UInt64
  /// Where the last valid batch ends, and its checksum.
  let offset: Int
  let chain: UInt32
  let mark: HighWaterMark

  /// Whether one interrupted write explains these bytes.
  var looksTorn: Bool {
    guard offset + BatchHeader.size <= segment.count else { return lacksOnlyTrailer }
    let length: Int = BatchDecoder.claimedLength(UnsafeRawBufferPointer(rebasing: segment[offset...]))
    let hasLength: Bool =
      length >= BatchHeader.size && length <= segment.count - offset
      && load(offset + 12) == UInt16(truncatingIfNeeded: generation)
    guard load(offset + 4) == chain else { return !hasLength && lacksOnlyTrailer }
    // A sector may end in the middle of the header.
    guard hasLength else { return mayBeOld(sectorAt: offset + 8) && !hasSuccessor(trailerAt: nil) }
    let end: Int = offset + ((length + 7) & ~7)
    let checksum: UInt32 = CRC32C.checksum(
      UnsafeRawBufferPointer(rebasing: segment[(offset + 4)..<(offset + length)]),
      seed: BatchHeader.seed(generation: generation, offset: UInt64(offset)))
    if hasSuccessor(trailerAt: end) || isTrailer(at: end, of: checksum) { return false }
    let lastSector: Int = end / Self.sectorBytes * Self.sectorBytes
    if end + Trailer.size <= segment.count, !isTrailer(at: end, of: load(offset)) {
      return isZero(end..<(end + Trailer.size)) || lastSector > offset && mayBeOld(sectorAt: lastSector)
    }
    // Both ends of the write have arrived, so a sector between them must be missing.
    if Self.isOneFlippedBit(checksum ^ load(offset), inBytes: length - 4) { return false }
    let isReused: Bool = mayHaveStaleBytes(before: end + Trailer.size)
    return stride(from: lastSector - Self.sectorBytes, to: offset, by: -Self.sectorBytes)
      .contains { isReused || isZero($0..<($0 + Self.sectorBytes)) }
  }

  /// Whether the last valid batch is itself the interrupted write, whose trailer begins a sector.
  private var lacksOnlyTrailer: Bool {
    // A start that finds such a tail moves the mark up to it.
    ((mark.generation, mark.offset) < (generation, UInt64(offset)) || mark.isTorn) && mayBeOld(sectorAt: offset)
  }

  /// Whether a batch follows the broken one, which was then synced, or its trailer contradicts its header's length.
  private func hasSuccessor(trailerAt end: Int?) -> Bool {
    let checksum: UInt32 = load(offset)
    return stride(from: offset + BatchHeader.size, through: segment.count - BatchHeader.size, by: 8).contains { place in
      load(place + 4) == checksum && segment[place + 14] == BatchHeader.magic
        || end != nil && place != end && isTrailer(at: place, of: checksum)
    }
  }

  private func mayBeOld(sectorAt start: Int) -> Bool {
    let end: Int = min(start + Self.sectorBytes, segment.count)
    return start % Self.sectorBytes == 0 && (isZero(start..<end) || mayHaveStaleBytes(before: end))
  }

  /// Whether the write may have met other bytes than zeros: those of the segment's last use, or of an earlier torn
  /// write. The rest of the write's last block says nothing, since the write or the damage covers it.
  private func mayHaveStaleBytes(before end: Int) -> Bool {
    let next: Int = (end + Self.blockBytes - 1) / Self.blockBytes * Self.blockBytes
    return mark.isTorn || segment.count - next < Self.unusedBytes || !isZero(next..<segment.count)
  }

  /// Whether one bit accounts for the difference of two checksums. A CRC is linear: the bit *k* places before the end
  /// changes it by what *k* steps of the shift register make of 1.
  private static func isOneFlippedBit(_ difference: UInt32, inBytes count: Int) -> Bool {
    let reflectedPolynomial: UInt32 = 0x82F6_3B78
    var register: UInt32 = 1
    for _ in 0..<(count * 8) {
      register = (register >> 1) ^ (register & 1) * reflectedPolynomial
      if register == difference { return true }
    }
    return false
  }

  private func isTrailer(at place: Int, of checksum: UInt32) -> Bool {
    // The last byte rules out most places without a checksum.
    place + Trailer.size <= segment.count && segment[place + Trailer.size - 1] == UInt8(ascii: "\n")
      && Trailer.ends(segment, at: place, generation: generation, chain: checksum)
  }

  private func isZero(_ range: Range<Int>) -> Bool { segment[range].allSatisfy { $0 == 0 } }

  private func load<Value: FixedWidthInteger & BitwiseCopyable>(_ place: Int) -> Value {
    Value(littleEndian: segment.loadUnaligned(fromByteOffset: place, as: Value.self))
  }
}
