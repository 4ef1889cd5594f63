import CZlib

/// One gzip stream (RFC 1952) whose reader can decode each piece as soon as it arrives.
///
/// No piece refers to an earlier one. So a stream that waits holds a checksum and no compressor, which takes 256 KiB.
public struct FlushedGzip: Sendable {
  /// Shorter pieces go out uncompressed: setting up a compressor would cost more than sending them.
  private static let compressedBytes: Int = 16 << 10
  /// Deflate, without a name or a time.
  private static let header: [UInt8] = [0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 0xFF]

  private var hasBegun: Bool = false
  private var checksum: UInt32 = 0
  /// Of all pieces, modulo 2^32.
  private var length: UInt32 = 0

  public init() {}

  /// Encodes a piece of less than 4 GiB.
  ///
  /// - Returns: nil if zlib can't allocate its memory.
  public mutating func add(_ piece: [UInt8]) -> [UInt8]? {
    if piece.isEmpty { return [] }
    var output: [UInt8] = begin()
    if piece.count < Self.compressedBytes {
      // Go's reader hands out a block only when an empty one follows it.
      output += Self.storedBlock(of: piece.count) + piece + Self.storedBlock(of: 0)
    } else {
      var member: [UInt8] = []
      guard Deflater(.gzip, level: .fastest)?.deflate(piece[...], flush: .sync, into: &member) == true else {
        return nil
      }
      output += member.dropFirst(Self.header.count)
    }
    checksum = UInt32(truncatingIfNeeded: crc32(uLong(checksum), piece, uInt(piece.count)))
    length &+= UInt32(piece.count)
    return output
  }

  /// The bytes that end the stream.
  public mutating func finish() -> [UInt8] {
    begin() + Self.storedBlock(of: 0, isLast: true) + Self.bytes(checksum) + Self.bytes(length)
  }

  private mutating func begin() -> [UInt8] {
    defer { hasBegun = true }
    return hasBegun ? [] : Self.header
  }

  /// The head of an uncompressed block (RFC 1951, 3.2.4).
  private static func storedBlock(of count: Int, isLast: Bool = false) -> [UInt8] {
    let start: [UInt8] = [isLast ? 1 : 0]
    return start + bytes(UInt16(count)) + bytes(~UInt16(count))
  }

  private static func bytes(_ number: some FixedWidthInteger) -> [UInt8] {
    withUnsafeBytes(of: number.littleEndian) { Array($0) }
  }
}
