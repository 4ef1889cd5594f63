import CZlib

/// The container format around a stream's deflate blocks.
public enum CompressionFormat: Sendable {
  /// RFC 1952.
  case gzip
  /// RFC 1950, with a preset dictionary that both sides know.
  case zlib(dictionary: [UInt8])

  /// zlib's `windowBits`: 15 is a window of 32 KiB, and 16 more select gzip.
  var windowBits: Int32 {
    switch self {
    case .gzip: 15 + 16
    case .zlib: 15
    }
  }
}

/// Owns a `z_stream`. zlib keeps a pointer to it, so it must not move.
final class ZlibStream {
  static let size = Int32(MemoryLayout<z_stream>.size)

  let pointer = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)

  init() { pointer.initialize(to: z_stream()) }

  deinit {
    pointer.deinitialize(count: 1)
    pointer.deallocate()
  }

  /// Points the stream at its input and at a new output buffer, and calls zlib.
  ///
  /// - Parameters:
  ///   - input: less than 4 GiB. The consumed bytes are removed from it.
  ///   - limit: the size of the output buffer.
  ///   - call: returns zlib's status.
  func process(_ input: inout ArraySlice<UInt8>, limit: Int, _ call: () -> Int32) -> (output: [UInt8], status: Int32) {
    var status = Z_OK
    let output = input.withUnsafeBufferPointer { source in
      [UInt8](unsafeUninitializedCapacity: limit) { buffer, count in
        // The cast to a mutable pointer is safe, because zlib only reads the input.
        pointer.pointee.next_in = UnsafeMutablePointer(mutating: source.baseAddress)
        pointer.pointee.avail_in = UInt32(source.count)
        pointer.pointee.next_out = buffer.baseAddress
        pointer.pointee.avail_out = UInt32(limit)
        status = call()
        count = limit - Int(pointer.pointee.avail_out)
        pointer.pointee.next_in = nil
        pointer.pointee.next_out = nil
      }
    }
    input = input.suffix(Int(pointer.pointee.avail_in))
    return (output, status)
  }
}
