import Primitives

/// The contents of a block of `ValueLog`: for each value a u32 length and its bytes. A value that was dropped has length
/// zero, so the others keep their indexes.
enum ValueBlock {
  /// The maximum number of values in a block: each has one bit in a 64-bit mask.
  static let capacity: UInt8 = 64

  static func size(ofValue count: Int) -> Int { 4 + count }

  static func append(_ value: UnsafeRawBufferPointer, to block: inout [UInt8]) {
    block.append(littleEndian: UInt32(value.count))
    block.append(contentsOf: value)
  }

  /// Appends the value at `index` to `output`; false if the block has none there.
  static func copy(_ index: UInt8, of block: [UInt8], to output: inout [UInt8]) -> Bool {
    block.withUnsafeBytes { block in
      var reader = ByteReader(block)
      for _ in 0..<index { _ = next(&reader) }
      guard let value = next(&reader), !value.isEmpty else { return false }
      output.append(contentsOf: value)
      return true
    }
  }

  /// The block without the values whose bits are not set in `live`.
  static func keeping(_ live: UInt64, of block: [UInt8]) -> [UInt8] {
    var kept: [UInt8] = []
    kept.reserveCapacity(block.count)
    block.withUnsafeBytes { block in
      var reader = ByteReader(block)
      var bits = live
      while bits != 0, let value = next(&reader) {
        append(bits & 1 != 0 ? value : UnsafeRawBufferPointer(start: nil, count: 0), to: &kept)
        bits >>= 1
      }
    }
    return kept
  }

  private static func next(_ reader: inout ByteReader) -> UnsafeRawBufferPointer? {
    try? reader.readBytes(Int(reader.read(UInt32.self)))
  }
}
