import EtcdStorage
import LargeFiles
import MVCC
import Persistence
import Primitives

/// A snapshot made for a client: a database as etcd's, in a file of its own that goes when nobody needs it any more.
public final class SnapshotExport: Sendable {
  /// What is read at a time.
  private struct Piece {
    var offset: UInt64
    var count: Int
    var checksum: UInt32
  }

  public let bytes: UInt64
  private let pieces: [Piece]
  private let path: String
  private let fileSystem: any FileSystem

  /// Writes a view to a file. Blocks.
  ///
  /// - Parameters:
  ///   - term: of the view's newest log entry.
  ///   - check: called before each piece; what it throws ends the writing.
  /// - Throws: `PersistenceError`; nothing is left of the file then.
  init(
    writing view: StoreView, term: Term, history: UInt64 = 0, path: String, fileSystem: any FileSystem,
    check: @escaping () throws -> Void
  ) throws {
    var synced: UInt64 = 0
    var pieces: [Piece] = []
    do {
      bytes = try EtcdBackend.write(view, term: term, history: history) { offset, bytes in
        try check()
        pieces.append(
          Piece(offset: offset, count: bytes.count, checksum: CRC32C.checksum(bytes)))
        try fileSystem.perform([.write(path: path, offset: offset, bytes: .array(bytes))])
        // Nobody needs it to be durable; but the log's syncs would wait for all that piled up.
        if offset >= synced + UInt64(GradualSync.stepBytes) {
          try fileSystem.perform([.syncData(path: path)])
          synced = offset
        }
      }
      try view.checkValues()
    } catch {
      _ = try? fileSystem.perform(.remove(path: path))
      throw error
    }
    self.pieces = pieces.sorted { $0.offset < $1.offset }
    self.path = path
    self.fileSystem = fileSystem
  }

  deinit { _ = try? fileSystem.perform(.remove(path: path)) }

  /// Frees the file after its last use, without holding up the log. Blocks.
  public func discard() { fileSystem.removeGradually([path]) }

  public var pieceCount: Int { pieces.count }

  /// Reads the next part of the file, from `0` on; some hundred KiB, or one large record. Blocks.
  ///
  /// - Throws: `PersistenceError`, `corrupt` if it is not what was written.
  public func readPiece(_ index: Int) throws(PersistenceError) -> [UInt8] {
    let piece = pieces[index]
    let bytes = try fileSystem.read(path, at: piece.offset, count: piece.count)
    guard bytes.count == piece.count, CRC32C.checksum(bytes) == piece.checksum else {
      throw PersistenceError(
        .corrupt, "the snapshot written for the client is corrupt; take another", path: path,
        offset: piece.offset)
    }
    return bytes
  }
}
