import Glibc
import KubeAPI
import Linux

// How an image comes into the store piece by piece: its blobs first, in any order, then its name.

extension ImageStore {
  /// Runs what blocks on the disk where it may.
  static func onThread<Result: Sendable>(
    _ work: @escaping @Sendable () throws -> Result
  ) async throws -> Result {
    do { return try await Disk.onThread(work) } catch let error as SystemError {
      throw ImageError(error)
    }
  }

  static let smallPrefix: String = "small-"

  /// Adds the manifest of an image that is being pulled.
  ///
  /// - Returns: a descriptor, which the caller closes. Until then nothing removes the blobs that the manifest lists.
  func hold(manifest bytes: [UInt8], _ digest: Digest) throws -> Int32 {
    if !isIntact(digest) { try writeBeside(bytes, to: blobPath(digest), mode: 0o600) }
    let file: Int32 = open(blobPath(digest), O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { throw SystemError("open", blobPath(digest)) }
    flock(file, LOCK_SH)
    return file
  }

  /// Writes a file without the store's lock. Others may write the same content to the same path meanwhile.
  func writeBeside(_ bytes: [UInt8], to path: String, mode: mode_t) throws(SystemError) {
    let temporary = "\(incoming)/\(Self.smallPrefix)\(UInt64.random(in: 0...UInt64.max))"
    try Disk.write(bytes, to: temporary, mode: mode, isDurable: true)
    guard rename(temporary, path) == 0 else { throw SystemError("rename", path) }
  }

  /// What the store hasn't got of an image's blobs.
  func missing(of descriptors: [Value]) throws -> [(digest: Digest, size: Int64)] {
    var missing: [(digest: Digest, size: Int64)] = []
    for descriptor in descriptors {
      guard let digest = Digest(descriptor["digest"].string ?? ""), let size = descriptor["size"].integer, size >= 0
      else { throw ImageError(.corrupt, "the manifest lists a blob without a sha256 digest or a size") }
      if !Disk.exists(blobPath(digest)), !missing.contains(where: { $0.digest == digest }) {
        missing.append((digest, size))
      }
    }
    try checkRoom(for: missing)
    return missing
  }

  /// A download that fills the disk would get pods evicted, and fail all the same.
  private func checkRoom(for blobs: [(digest: Digest, size: Int64)]) throws {
    // The bound keeps the sum from overflowing.
    let needed: Int64 = blobs.reduce(0) {
      $0 + max(0, min($1.size, 1 << 50) - Disk.size(of: "\(incoming)/\($1.digest.hex)").bytes)
    }
    guard let available: Int64 = Disk.capacity(of: root)?.available, needed > available else { return }
    throw ImageError(
      .tooLarge,
      "no space left on device: the download needs \(needed >> 20) MiB, and \(root) has \(available >> 20) MiB")
  }
}
