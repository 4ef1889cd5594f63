import Primitives

/// The layout of a member's small files: a magic, a u32 version, the fields, and the CRC-32C of all that.
struct ChecksummedRecord {
  let magic: String
  let version: UInt32

  func encode(_ fields: (inout [UInt8]) -> Void) -> [UInt8] {
    var bytes: [UInt8] = Array(magic.utf8)
    bytes.append(littleEndian: version)
    fields(&bytes)
    bytes.append(littleEndian: CRC32C.checksum(bytes))
    return bytes
  }

  /// Nil for bytes that are damaged, or of another format.
  func decode<Content>(_ bytes: [UInt8], _ fields: (inout ByteReader) throws -> Content) -> Content? {
    let checksum: UInt32 = CRC32C.checksum(bytes.dropLast(4))
    guard bytes.starts(with: magic.utf8),
      withUnsafeBytes(of: checksum.littleEndian, { $0.elementsEqual(bytes.suffix(4)) })
    else { return nil }
    return try? bytes.dropFirst(magic.utf8.count).dropLast(4).withUnsafeBytes { content -> Content? in
      var reader: ByteReader = ByteReader(content)
      return try reader.read(UInt32.self) == version ? fields(&reader) : nil
    }
  }
}
