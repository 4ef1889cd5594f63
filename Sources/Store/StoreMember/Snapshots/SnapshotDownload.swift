import Crypto
import Diagnostics
import EtcdMessages
import EtcdProto
import Foundation
import Glibc
import LargeFiles
import Linux
import Primitives

/// Downloads a snapshot to a file. The file appears only once it is complete and durable.
public struct SnapshotDownload {
  public let path: String

  public init(path: String) {
    self.path = path
  }
  private static let checksumBytes = 32

  public func run(_ client: MessageClient) async throws {
    let part = path + ".part"
    let descriptor = open(part, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw failure("could not open \(part)") }
    defer {
      close(descriptor)
      unlink(part)
    }
    try await download(client, to: descriptor, part)
    guard fsync(descriptor) == 0 else { throw failure("could not sync \(part)") }
    guard rename(part, path) == 0 else { throw failure("could not rename \(part) to \(path)") }
    do { try Disk.syncName(of: path) } catch {
      // A folder with write permission but no read permission can't be opened for a sync.
      guard error.number == EACCES else { throw StartFailure("could not sync the folder of \(path)", cause: error) }
    }
  }

  /// Writes the stream to the file, and verifies the SHA-256 checksum in its last 32 bytes.
  private func download(_ client: MessageClient, to descriptor: CInt, _ part: String) async throws {
    let stream = try await client.open(
      "Maintenance/Snapshot", sending: Etcdserverpb_SnapshotRequest.self, answers: Etcdserverpb_SnapshotResponse.self)
    try await stream.send(Etcdserverpb_SnapshotRequest())
    stream.finishSending()
    var digest = SHA256()
    // The last bytes received, which may turn out to be the checksum.
    var tail: [UInt8] = []
    var size = 0
    var sync: GradualSync = GradualSync(descriptor: descriptor)
    while let piece = try await stream.next() {
      let bytes = [UInt8](piece.blob)
      try write(bytes, to: descriptor, part)
      guard sync.wrote(bytes.count) else { throw failure("could not sync \(part)") }
      size += bytes.count
      tail += bytes
      if tail.count > Self.checksumBytes {
        let settled = tail.count - Self.checksumBytes
        digest.update(data: tail[..<settled])
        tail.removeFirst(settled)
      }
    }
    guard size % 512 == Self.checksumBytes, Array(digest.finalize()) == tail else {
      throw StartFailure(
        "sha256 checksum not found or wrong [bytes: \(size)]: the snapshot didn't arrive whole")
    }
  }

  private func write(_ bytes: [UInt8], to descriptor: CInt, _ part: String) throws {
    var done = 0
    while done < bytes.count {
      let count = bytes[done...].withUnsafeBytes {
        Glibc.write(descriptor, $0.baseAddress, $0.count)
      }
      if count < 0 && errno == EINTR { continue }
      guard count > 0 else { throw failure("could not write \(part)") }
      done += count
    }
  }

  private func failure(_ what: String) -> StartFailure {
    StartFailure("\(what) (\(GoText.systemError()))")
  }
}
