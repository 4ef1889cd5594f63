import CZlib

/// Decompresses one stream, piece by piece.
///
/// The caller bounds each piece, because a few bytes of input can stand for a thousand times as many.
public final class Inflater {
  private let stream = ZlibStream()
  private let format: CompressionFormat

  /// - Returns: nil if zlib can't allocate its memory.
  public init?(_ format: CompressionFormat) {
    self.format = format
    guard inflateInit2_(stream.pointer, format.windowBits, ZLIB_VERSION, ZlibStream.size) == Z_OK else { return nil }
  }

  deinit { inflateEnd(stream.pointer) }

  /// Decompresses until the input is used up, `limit` bytes have come out, or the stream ends.
  ///
  /// - Parameter input: less than 4 GiB. The consumed bytes are removed from it.
  /// - Returns: nil for damaged data. `isEnd` says that the stream is complete and its checksum is right.
  public func inflate(_ input: inout ArraySlice<UInt8>, limit: Int) -> (bytes: [UInt8], isEnd: Bool)? {
    let (bytes, status) = stream.process(&input, limit: limit) {
      let status = CZlib.inflate(stream.pointer, Z_NO_FLUSH)
      guard status == Z_NEED_DICT, case .zlib(let dictionary) = format,
        inflateSetDictionary(stream.pointer, dictionary, UInt32(dictionary.count)) == Z_OK
      else { return status }
      return CZlib.inflate(stream.pointer, Z_NO_FLUSH)
    }
    // `Z_BUF_ERROR` only says that zlib needs more input.
    guard status == Z_OK || status == Z_BUF_ERROR || status == Z_STREAM_END else { return nil }
    return (bytes, status == Z_STREAM_END)
  }

  /// Starts the next stream, such as the next member of a gzip file.
  public func reset() { inflateReset(stream.pointer) }
}
