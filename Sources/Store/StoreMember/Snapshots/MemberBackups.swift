import Crypto
import EtcdStorage
import Foundation
import Linux
import Primitives
import Replica
import SnapshotStorage

/// A member's own scheduled snapshots. They come from the replica directly, so they need no client's credentials.
struct MemberBackups: BackupSource {
  let replica: ReplicaService
  let dataDirectory: String
  var idDirectory: String { dataDirectory }

  /// How long the replica may take to write out its state. A disk that takes longer is considered hung.
  private static let timeout: Duration = .seconds(3600)

  func saveCurrent(to path: String) async throws -> Int64 {
    // After a linearizable read the member has everything that was acknowledged before it.
    guard case .readable? = await replica.ask(within: Self.timeout, replica.requestRead) else {
      throw StartFailure("cannot save \(path): the member has no quorum")
    }
    let outcome: Reply.Outcome? = await replica.ask(within: Self.timeout, replica.exportSnapshot)
    guard case .exported(let export)? = outcome else {
      let reason: String = if case .failed(let error)? = outcome { "\(error)" } else { "timed out" }
      throw StartFailure("cannot save \(path): the member could not write its state to \(dataDirectory) (\(reason))")
    }
    do { return try await copy(export, to: path) } catch {
      throw StartFailure("cannot save \(path): \(StagingFolder.reason(error))").caused(by: error)
    }
  }

  func verify(_ path: String) throws { try ClientSnapshotFile(path).verify(skipsHashCheck: false) }

  private func copy(_ export: SnapshotExport, to path: String) async throws -> Int64 {
    let folder: String = URL(filePath: path).deletingLastPathComponent().path
    let staging: StagingFolder = try StagingFolder(in: folder)
    defer { staging.remove() }
    let (partial, file): (String, FileHandle) = try staging.createFile("snapshot.db")
    var digest: SHA256 = SHA256()
    for index in 0..<export.pieceCount {
      try Task.checkCancellation()
      let piece: [UInt8] = try await Disk.onThread {
        let piece: [UInt8] = try export.readPiece(index)
        try file.write(contentsOf: piece)
        // Sync regularly, or the write-ahead log's syncs would wait for all the unsynced data.
        if index % 16 == 15 { try file.synchronize() }
        return piece
      }
      digest.update(data: piece)
    }
    return try await Disk.onThread { [checksum = Data(digest.finalize())] in
      export.discard()
      try file.write(contentsOf: checksum)
      try file.synchronize()
      try verify(partial)
      let revision: Int64 = try ClientSnapshotFile(partial).backend().status().revision
      guard rename(partial, path) == 0 else { throw StartFailure(errorText(errno)) }
      try SecretFiles(directory: folder).sync()
      return revision
    }
  }
}
