import Crypto
import EtcdMessages
import EtcdProto
import EtcdStorage
import Foundation
import MVCC
import NIOPosix
import Primitives
import SwiftProtobuf

/// A snapshot of etcd in an unlinked file. It holds secrets, so it must disappear however the process exits.
///
/// `@unchecked Sendable`: one task uses it, and waits for each job that it gives to the thread pool.
final class EtcdSnapshot: @unchecked Sendable {
  private let file: FileHandle
  private var databaseBytes: UInt64 = 0
  private var replay: SnapshotReplay?

  init(of etcd: EtcdSource, in directory: String) async throws {
    var template = Array("\(directory)/etcd-snapshot-XXXXXX".utf8CString)
    let descriptor = mkstemp(&template)
    guard descriptor >= 0, unlink(template) == 0 else {
      throw MoveFailure("cannot create a file in \(directory): \(String(cString: strerror(errno)))")
    }
    file = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
    try await etcd.head()
    let stream: MessageStream<Etcdserverpb_SnapshotRequest, Etcdserverpb_SnapshotResponse> =
      try await etcd.client.open("Maintenance/Snapshot")
    defer { stream.cancel() }
    try await stream.send(Etcdserverpb_SnapshotRequest())
    stream.finishSending()
    while let piece = try await within(MoveLimits.silence, "etcd's snapshot has stalled", { try await stream.next() }) {
      do { try file.write(contentsOf: piece.blob) } catch {
        throw MoveFailure("cannot write etcd's snapshot in \(directory): \(error.localizedDescription)").caused(
          by: error)
      }
    }
    try await NIOThreadPool.singleton.runIfActive { try self.verify() }
  }

  func auth() async throws -> AuthState {
    try await NIOThreadPool.singleton.runIfActive { try self.backend().readAuth() }
  }

  /// Prepares the commands that bring a store up to the snapshot.
  func startReplay(onto view: StoreView) async throws {
    try await NIOThreadPool.singleton.runIfActive { self.replay = try SnapshotReplay(self.backend(), onto: view) }
  }

  func nextCommand() async throws -> MoveCommand? {
    try await NIOThreadPool.singleton.runIfActive { try self.replay?.next() }
  }

  private func backend() throws -> EtcdBackend {
    try EtcdBackend(size: databaseBytes) { [file] offset, count in
      try file.seek(toOffset: offset)
      return Array(try file.read(upToCount: count) ?? Data())
    }
  }

  /// The stream ends with the SHA-256 of the database.
  private func verify() throws {
    databaseBytes = max(try file.seekToEnd(), UInt64(SHA256.byteCount)) - UInt64(SHA256.byteCount)
    try file.seek(toOffset: 0)
    var digest = SHA256()
    for offset in stride(from: 0, to: databaseBytes, by: 1 << 20) {
      digest.update(data: try file.read(upToCount: Int(min(1 << 20, databaseBytes - offset))) ?? Data())
    }
    guard digest.finalize().elementsEqual(try file.readToEnd() ?? Data()) else {
      throw MoveFailure("etcd's snapshot arrived damaged: its SHA-256 does not match")
    }
  }
}
