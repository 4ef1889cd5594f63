import Primitives
import Raft

/// Entries in the log's encoding, compressed and checksummed, for a file that is no segment.
public enum DetachedBatch {
  /// - Parameters:
  ///   - entries: consecutive ones.
  ///   - seed: binds the checksum to the file, so that the batch of another file doesn't validate.
  public static func append(_ entries: [Entry], seed: UInt32, to output: inout [UInt8]) {
    var buffer: DiskBuffer = DiskBuffer(capacity: 0)
    var count: Int = BatchEncoder.encode(base: nil, hardState: nil, entries: entries, into: buffer)
    let packed: DiskBuffer = DiskBuffer(capacity: 0)
    if let smaller = BatchEncoder.compress(buffer, count: count, into: packed) { (buffer, count) = (packed, smaller) }
    _ = BatchEncoder.seal(buffer, count: count, previous: 0, generation: UInt64(seed), offset: 0)
    withExtendedLifetime(buffer) {
      output.append(contentsOf: UnsafeRawBufferPointer(start: buffer.base + BatchEncoder.start, count: count))
    }
  }

  /// Returns nil unless `bytes` are exactly one intact batch.
  public static func entries(in bytes: UnsafeRawBufferPointer, seed: UInt32) -> [Entry]? {
    guard let batch = BatchDecoder.batch(in: bytes, at: 0, origin: 0, generation: UInt64(seed)),
      BatchHeader.size + batch.body.count == bytes.count
    else { return nil }
    return try? BatchDecoder.decode(batch, wanted: .zero...LogIndex(.max)).entries
  }
}
