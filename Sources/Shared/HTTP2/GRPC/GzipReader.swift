import Compression

/// Decompresses a gRPC message that its sender compressed with gzip.
package enum GzipReader {
  package enum Fault: Error {
    /// Not gzip, or damaged.
    case malformed
    /// More than was allowed: a few bytes may stand for a thousand times as many.
    case tooLarge
  }

  /// The output grows by at most this many bytes at a time, so that a small message needs no buffer of `maxSize`.
  private static let stepBytes = 64 << 10

  package static func unpack(_ packed: UnsafeRawBufferPointer, maxSize: Int) throws(Fault) -> [UInt8] {
    guard let inflater = Inflater(.gzip) else { throw .tooLarge }
    var input = ArraySlice(packed)
    var output: [UInt8] = []
    while true {
      guard let (bytes, isEnd) = inflater.inflate(&input, limit: stepBytes) else { throw .malformed }
      guard bytes.count <= maxSize - output.count else { throw .tooLarge }
      output += bytes
      if isEnd { return output }
      // zlib left room in the output, so it lacks input: the message is cut off.
      if bytes.count < stepBytes { throw .malformed }
    }
  }
}
