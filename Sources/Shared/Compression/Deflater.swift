import CZlib

/// Compresses one stream, piece by piece.
public final class Deflater {
  /// zlib's compression levels.
  public enum Level: Int32, Sendable {
    case fastest = 1
    case standard = 6
  }

  /// How much of the input so far must come out.
  public enum Flush: Sendable {
    /// zlib may hold bytes back to compress them better.
    case asNeeded
    /// Flushes all input so far, and keeps the stream open.
    case sync
    /// Flushes all input so far, and ends the stream.
    case finish

    fileprivate var code: Int32 {
      switch self {
      case .asNeeded: Z_NO_FLUSH
      case .sync: Z_SYNC_FLUSH
      case .finish: Z_FINISH
      }
    }
  }

  private static let bufferBytes = 64 << 10
  /// zlib's default for `memLevel`.
  private static let memoryLevel: Int32 = 8

  private let stream = ZlibStream()

  /// - Returns: nil if zlib can't allocate its memory.
  public init?(_ format: CompressionFormat, level: Level) {
    var status = deflateInit2_(
      stream.pointer, level.rawValue, Z_DEFLATED, format.windowBits, Self.memoryLevel, Z_DEFAULT_STRATEGY,
      ZLIB_VERSION, ZlibStream.size)
    if status == Z_OK, case .zlib(let dictionary) = format {
      status = deflateSetDictionary(stream.pointer, dictionary, UInt32(dictionary.count))
    }
    guard status == Z_OK else { return nil }
  }

  deinit { deflateEnd(stream.pointer) }

  /// Compresses a piece of less than 4 GiB and appends the result to `output`.
  ///
  /// - Returns: false if zlib refuses.
  public func deflate(_ piece: ArraySlice<UInt8>, flush: Flush, into output: inout [UInt8]) -> Bool {
    var rest = piece
    while true {
      let (bytes, status) = stream.process(&rest, limit: Self.bufferBytes) { CZlib.deflate(stream.pointer, flush.code) }
      if status == Z_STREAM_ERROR { return false }
      output += bytes
      // A full buffer means that zlib may have more.
      if bytes.count < Self.bufferBytes { return true }
    }
  }
}
