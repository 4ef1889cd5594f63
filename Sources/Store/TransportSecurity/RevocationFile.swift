import SwiftASN1
import Synchronization
import TLSTrust
import TextFiles

/// A file of revocation lists. As in etcd, a change applies to the very next connection.
///
/// The file is reloaded apart from the port's other files, so that a broken key can't delay a revocation.
final class RevocationFile: Sendable {
  private let path: String
  private let loaded: Mutex<(stamps: FileStamps, list: RevocationList)>

  init(_ path: String) throws {
    let first: (stamps: FileStamps, list: RevocationList) = (FileStamps([path]), try Self.read(path))
    self.path = path
    loaded = Mutex(first)
  }

  /// - Throws: while the file is missing or malformed, since it may be meant to revoke anybody.
  func current() throws -> RevocationList {
    try loaded.withLock { loaded in
      let stamps: FileStamps = FileStamps([path])
      if stamps != loaded.stamps { loaded = (stamps, try Self.read(path)) }
      return loaded.list
    }
  }

  /// The current lists, or else the last ones that could be read.
  func lastReadable() -> RevocationList { (try? current()) ?? loaded.withLock { $0.list } }

  private static func read(_ path: String) throws -> RevocationList {
    let bytes: [UInt8] = try TLSFile.read(path, mayBeDER: true)
    let blocks: [String] = PEM.all("CRL", in: String(decoding: bytes, as: UTF8.self))
    let der: [UInt8]? = blocks.isEmpty ? bytes : try? blocks.flatMap { try PEMDocument(pemString: $0).derBytes }
    guard let der, let list = RevocationList(der: der) else {
      throw TransportSecurityError(
        "\(path) holds no certificate revocation list in PEM or DER form, or a malformed one")
    }
    return list
  }
}
