import Crypto
import EtcdStorage
import Foundation
import Primitives

#if canImport(Glibc)
  import Glibc
#endif

/// What a client got as a snapshot, of Martlet or of etcd: a bbolt database, and the SHA-256 of it unless it is a copy
/// of an etcd member's file.
public final class ClientSnapshotFile {
  private let path: String
  private let descriptor: CInt
  public let size: UInt64
  private static let checksumBytes: UInt64 = 32

  public init(_ path: String) throws {
    self.path = path
    descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else {
      throw StartFailure("cannot read \(path): \(String(cString: strerror(errno)))")
    }
    let end = lseek(descriptor, 0, SEEK_END)
    size = UInt64(max(end, 0))
  }

  deinit { close(descriptor) }

  /// Whether the file ends with a checksum: a database is made of pages, so that its size tells.
  public var hasChecksum: Bool { size % 512 == Self.checksumBytes }
  private var databaseBytes: UInt64 { hasChecksum ? size - Self.checksumBytes : size }

  public func backend() throws -> EtcdBackend {
    try EtcdBackend(size: databaseBytes) { [self] offset, count in try read(offset, count) }
  }

  /// Checks the checksum. O(file).
  public func verify(skipsHashCheck: Bool) throws {
    do { _ = try backend() } catch { throw StartFailure("\(path) is not a snapshot", cause: error) }
    guard hasChecksum || skipsHashCheck else {
      throw StartFailure(
        "\(path) has no SHA-256 at its end (normal for a copied member file); snapshot missing hash but "
          + "--skip-hash-check=false")
    }
    if skipsHashCheck { return }
    var digest = SHA256()
    var offset: UInt64 = 0
    while offset < databaseBytes {
      let piece = try read(offset, Int(min(1 << 20, databaseBytes - offset)))
      guard !piece.isEmpty else { throw StartFailure("\(path) became shorter while it was read") }
      digest.update(data: piece)
      offset += UInt64(piece.count)
    }
    guard digest.finalize().elementsEqual(try read(databaseBytes, 32)) else {
      throw StartFailure(
        "\(path) is damaged: its SHA-256 does not match; use another snapshot "
          + "(--skip-hash-check ignores this)")
    }
  }

  private func read(_ offset: UInt64, _ count: Int) throws -> [UInt8] {
    guard offset <= UInt64(Int64.max) else { return [] }
    var filled = 0
    let bytes = try [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
      while filled < count {
        let got = pread(
          descriptor, buffer.baseAddress! + filled, count - filled, off_t(offset) + off_t(filled))
        if got < 0 && errno == EINTR { continue }
        guard got >= 0 else {
          throw StartFailure("cannot read \(path): \(String(cString: strerror(errno)))")
        }
        if got == 0 { break }
        filled += got
      }
      initialized = filled
    }
    return bytes
  }
}
