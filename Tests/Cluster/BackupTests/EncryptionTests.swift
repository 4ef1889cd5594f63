import Foundation
import TestKit
import Testing

@testable import SnapshotStorage

@Suite struct EncryptionTests {
  static let bytes = Data((224...255).map { UInt8($0) })
  static let base64 = bytes.base64EncodedString()
  static let chunk = SnapshotCipher.chunkBytes

  func key(_ content: Data = bytes) throws -> SnapshotKey {
    let folder = TestFolder()
    defer { withExtendedLifetime(folder) {} }
    try content.write(to: URL(filePath: folder.path + "/key"))
    return try SnapshotKey(file: folder.path + "/key")
  }

  /// The header and the chunks.
  func sealed(_ count: Int) throws -> [Data] {
    var cipher = try SnapshotCipher(key: key(), plainBytes: count)
    var pieces = [Data(cipher.header)]
    while cipher.nextBytes > 0 { pieces.append(try cipher.seal(Data(repeating: 7, count: cipher.nextBytes))) }
    #expect(pieces.map(\.count).reduce(0, +) == cipher.sealedBytes)
    return pieces
  }

  func opened(_ pieces: [Data]) throws -> Data {
    var (decoder, plain) = (SnapshotDecoder(key: try key()), Data())
    for piece in pieces { try decoder.receive(piece) { plain.append($0) } }
    try decoder.finish()
    return plain
  }

  @Test(arguments: [1, chunk - 1, chunk, chunk + 1, 2 * chunk]) func anyLengthComesBack(count: Int) throws {
    let whole = try sealed(count).reduce(into: Data()) { $0.append($1) }
    #expect(
      try opened([whole.prefix(3), whole.dropFirst(3).dropLast(), whole.suffix(1)]) == Data(repeating: 7, count: count))
  }

  @Test func everyByteIsChecked() throws {
    let whole = Data(try sealed(5).joined())
    for index in whole.indices {
      var changed = whole
      changed[index] ^= 1
      #expect(throws: (any Error).self) { try opened([changed]) }
      #expect("\(Result { try opened([whole.prefix(index)]) })".contains("truncated"))
    }
  }

  @Test func chunksKeepTheirPlace() throws {
    let (own, other) = (try sealed(2 * Self.chunk), try sealed(2 * Self.chunk))
    let cases: [([Data], String)] = [
      ([own[0], own[2], own[1]], "in chunk 0"), ([own[0], own[1], other[2]], "in chunk 1"),
      ([own[0], own[1]], "truncated"), (own + [own[2]], "is longer than"),
    ]
    for (pieces, reason) in cases { #expect("\(Result { try opened(pieces) })".contains(reason)) }
  }

  @Test func aKeyIsReadAsPeopleSaveIt() throws {
    let hexadecimal = Self.bytes.map { String($0, radix: 16, uppercase: true) }.joined()
    for text in [
      Self.base64, "\u{FEFF}# backups\r\n \"\(Self.base64)\" \r\n\r\n", String(Self.base64.dropLast()),
      hexadecimal + "\n",
    ] {
      for encoding in [String.Encoding.utf8, .utf16LittleEndian] {
        #expect(try key(text.data(using: encoding)!).id == key().id)
      }
    }
    for text in [
      "", "a password of thirty-two letters", String(Self.base64.dropFirst()), "\(Self.base64)\n\(Self.base64)",
    ] {
      #expect("\(Result { try key(Data(text.utf8)) })".contains("is not a key"), "\(text)")
    }
  }
}
