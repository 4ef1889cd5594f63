import CZstd

/// Decompresses Zstandard frames, piece by piece. It passes over skippable frames, which `zstd:chunked` layers have.
///
/// A frame may ask for a window of 128 MiB at most, which is libzstd's own limit.
final class ZstdDecoder {
  private let context: OpaquePointer
  /// Whether the input may end here.
  private(set) var isBetweenFrames = false

  /// - Returns: nil if the decoder's memory can't be allocated.
  init?() {
    guard let context = ZSTD_createDCtx() else { return nil }
    self.context = context
  }

  deinit { ZSTD_freeDCtx(context) }

  /// Whether bytes begin with the magic number of a frame or of a skippable one. Source: RFC 8878, section 3.1.
  static func recognizes(_ bytes: ArraySlice<UInt8>) -> Bool {
    bytes.starts(with: [0x28, 0xB5, 0x2F, 0xFD])
      || (bytes.first ?? 0) & 0xF0 == 0x50 && bytes.dropFirst().starts(with: [0x2A, 0x4D, 0x18])
  }

  /// Decompresses until the input is used up, `limit` bytes have come out, or a frame ends.
  ///
  /// - Parameter input: the consumed bytes are removed from it. Empty input drains the decoder's buffered output.
  func decode(_ input: inout ArraySlice<UInt8>, limit: Int) throws -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: limit)
    let (status, read, written) = input.withUnsafeBytes { source -> (Int, Int, Int) in
      bytes.withUnsafeMutableBytes { target -> (Int, Int, Int) in
        var from = ZSTD_inBuffer(src: source.baseAddress, size: source.count, pos: 0)
        var to = ZSTD_outBuffer(dst: target.baseAddress, size: target.count, pos: 0)
        let status = ZSTD_decompressStream(context, &to, &from)
        return (status, from.pos, to.pos)
      }
    }
    guard ZSTD_isError(status) == 0 else {
      throw ImageError(.corrupt, "zstd: \(String(cString: ZSTD_getErrorName(status)))")
    }
    if read > 0 || written > 0 { isBetweenFrames = status == 0 }
    input = input.dropFirst(read)
    bytes.removeLast(limit - written)
    return bytes
  }
}
