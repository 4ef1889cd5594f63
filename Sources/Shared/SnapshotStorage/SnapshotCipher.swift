import Crypto
import Foundation
import Primitives

/// Encrypts or decrypts one snapshot, chunk by chunk. `Docs/Internals/Formats/EncryptedSnapshot.md` specifies the bytes.
///
/// Each snapshot has a key of its own, derived from the operator's key and the whole header, which holds a random salt and
/// the length. A chunk's nonce is its number. So no chunk can be changed, moved, dropped or taken from another snapshot.
struct SnapshotCipher {
  static let magic: [UInt8] = Array("MARTLENC".utf8)
  static let headerBytes: Int = 64
  static let chunkBytes: Int = 1 << 20
  static let tagBytes: Int = 16
  private static let version: UInt32 = 1

  let header: [UInt8]
  private let plainBytes: Int
  private let key: SymmetricKey
  /// Chunks that were sealed or opened so far.
  private var chunks: Int = 0

  /// Begins a new snapshot.
  init(key: SnapshotKey, plainBytes: Int) throws {
    var header: [UInt8] = Self.magic
    header.append(littleEndian: Self.version)
    header += key.id + SymmetricKey(size: .bits256).withUnsafeBytes { Array($0) }
    header.append(littleEndian: UInt64(plainBytes))
    header.append(littleEndian: CRC32C.checksum(header))
    try self.init(key: key, header: header)
  }

  /// - Parameter header: `headerBytes` long, and begins with `magic`.
  init(key: SnapshotKey, header: [UInt8]) throws {
    func number(_ range: Range<Int>) -> UInt64 { header[range].reversed().reduce(0) { $0 << 8 | UInt64($1) } }
    // Without any chunk, nothing would prove that the writer had the key.
    guard number(60..<64) == CRC32C.checksum(header[..<60]), (1..<1 << 60).contains(number(52..<60)) else {
      throw StartFailure("its header is damaged; use another snapshot")
    }
    guard number(8..<12) == Self.version else {
      throw StartFailure("it has format \(number(8..<12)), which a newer release wrote; use that release")
    }
    guard Array(header[12..<20]) == key.id else {
      throw StartFailure(
        "wrong key: it was encrypted with a different key from the one in --etcd-s3-encryption-key-file")
    }
    self.header = header
    self.key = key.derive("martlet snapshot chunks", salt: header)
    plainBytes = Int(number(52..<60))
  }

  /// The size of the whole encrypted snapshot.
  var sealedBytes: Int { Self.headerBytes + plainBytes + ((plainBytes - 1) / Self.chunkBytes + 1) * Self.tagBytes }

  /// The plain size of the next chunk; zero after the last.
  var nextBytes: Int { max(0, min(Self.chunkBytes, plainBytes - chunks * Self.chunkBytes)) }

  mutating func seal(_ chunk: Data) throws -> Data {
    guard chunk.count == nextBytes else { throw StartFailure("the file changed while it was read") }
    let box: AES.GCM.SealedBox = try AES.GCM.seal(chunk, using: key, nonce: nextNonce())
    return box.ciphertext + box.tag
  }

  mutating func open(_ chunk: Data) throws -> Data {
    let box: AES.GCM.SealedBox = try .init(combined: Data(nextNonce()) + chunk)
    guard let plain = try? AES.GCM.open(box, using: key) else {
      throw StartFailure("it is damaged or was tampered with, in chunk \(chunks - 1); use another snapshot")
    }
    return plain
  }

  private mutating func nextNonce() throws -> AES.GCM.Nonce {
    var bytes: [UInt8] = []
    bytes.append(littleEndian: UInt64(chunks))
    chunks += 1
    return try AES.GCM.Nonce(data: bytes + [0, 0, 0, 0])
  }
}
