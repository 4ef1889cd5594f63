import Persistence
import Primitives
import Raft

/// A file of changes or attachments, with what it holds.
public struct ArchiveContent: Sendable {
  private static let magic: [UInt8] = Array("MARTLARC".utf8)
  private static let version: UInt32 = 1

  public let history: UInt64
  public let file: ArchiveFile
  /// The state's hash after the last entry; zero where `file.revision` is.
  let stateHash: UInt64
  let entries: [Entry]

  init(history: UInt64, file: ArchiveFile, stateHash: UInt64, entries: [Entry]) {
    (self.history, self.file, self.stateHash, self.entries) = (history, file, stateHash, entries)
  }

  /// The header repeats the file's folder and name. Encryption authenticates only contents, and a renamed file must
  /// not pass for another.
  private static func header(_ history: UInt64, _ file: ArchiveFile, stateHash: UInt64) -> [UInt8] {
    var bytes: [UInt8] = magic
    bytes.append(littleEndian: version)
    bytes.append(littleEndian: stateHash)
    bytes.append(littleEndian: history)
    Array(file.name.utf8).withUnsafeBytes { bytes.append(lengthPrefixed: $0) }
    return bytes
  }

  /// Compresses the entries. O(bytes).
  public func encoded() -> [UInt8] {
    var bytes: [UInt8] = Self.header(history, file, stateHash: stateHash)
    DetachedBatch.append(entries, seed: CRC32C.checksum(bytes), to: &bytes)
    return bytes
  }

  /// - Throws: `StartFailure` with a clause that says what is wrong with the file.
  init(decoding bytes: UnsafeRawBufferPointer, of file: ArchiveFile, history: UInt64) throws {
    var reader: ByteReader = ByteReader(bytes)
    guard (try? reader.readBytes(Self.magic.count))?.elementsEqual(Self.magic) == true,
      let version = try? reader.read(UInt32.self), let stateHash = try? reader.read(UInt64.self)
    else { throw StartFailure("its header is damaged") }
    guard version == Self.version else {
      throw StartFailure("it has format \(version): its header is damaged, or a newer release wrote it")
    }
    let header: [UInt8] = Self.header(history, file, stateHash: stateHash)
    guard bytes.starts(with: header) else { throw StartFailure("its header is damaged, or names another file") }
    let batch: UnsafeRawBufferPointer = UnsafeRawBufferPointer(rebasing: bytes[header.count...])
    guard let entries = DetachedBatch.entries(in: batch, seed: CRC32C.checksum(header)) else {
      throw StartFailure("it is truncated, or its checksum doesn't match")
    }
    if file.kind == .changes {
      guard entries.count == file.last - file.after, entries.first?.index.previous ?? file.after == file.after else {
        throw StartFailure("it doesn't hold the entries that its name promises")
      }
    }
    self.init(history: history, file: file, stateHash: stateHash, entries: entries)
  }

  // MARK: Attachments

  /// Each attachment is stored as an entry: its name behind a length, and then its bytes.
  static func entries(of attachments: [String: [UInt8]]) -> [Entry] {
    attachments.sorted { $0.key < $1.key }.enumerated().map { position, attachment in
      var payload: [UInt8] = []
      Array(attachment.key.utf8).withUnsafeBytes { payload.append(lengthPrefixed: $0) }
      return Entry(
        index: LogIndex(UInt64(position + 1)), term: .zero, kind: .normal, payload: payload + attachment.value)
    }
  }

  func attachments() throws -> [String: [UInt8]] {
    var found: [String: [UInt8]] = [:]
    for entry in entries {
      try entry.payload.withUnsafeBytes { bytes in
        var reader: ByteReader = ByteReader(bytes)
        let name: String = String(decoding: try reader.readLengthPrefixed(), as: UTF8.self)
        found[name] = Array(bytes[reader.offset...])
      }
    }
    return found
  }
}

extension Entry {
  /// Distinguishes this entry from those that other histories have at its index. Never zero.
  func fingerprint(after earlier: UInt32 = 0) -> UInt32 {
    max(CRC32C.checksum(payload, seed: earlier ^ UInt32(truncatingIfNeeded: term.rawValue)), 1)
  }
}
