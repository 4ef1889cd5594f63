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
    try locked {
      if !isIntact(digest) { try writeBeside(bytes, to: blobPath(digest), mode: 0o600) }
      return try Self.sharedLock(on: blobPath(digest))
    }
  }

  /// Returns a descriptor, which the caller closes.
  static func sharedLock(on path: String) throws(SystemError) -> Int32 {
    let file: Descriptor = try Descriptor(opening: path, O_RDONLY)
    guard flock(file.number, LOCK_SH) == 0 else { throw SystemError("lock", path) }
    return file.release()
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
    try checkDownload(of: missing)
    return missing
  }

  /// This store for a pull that must not bring the disk to the eviction threshold. On a disk that is already below it,
  /// the node admits only critical pods, and those get what is left.
  func sparingPods() -> ImageStore {
    var store: ImageStore = self
    guard let disk = Disk.capacity(of: root), case let threshold = evictionThreshold(disk.total), threshold > 0,
      disk.available >= threshold
    else { return store }
    // The margin is for what others write at the same time.
    store.leastFreeBytes = threshold + min(disk.total / 100, 32 << 20)
    return store
  }

  func checkRoom(_ bytes: Int64) throws(SystemError) {
    guard leastFreeBytes > 0, let disk = Disk.capacity(of: root), disk.available - leastFreeBytes < bytes else {
      return
    }
    throw SystemError("stay above the eviction threshold in", root, number: ENOSPC)
  }

  /// A download that fills the disk would get pods evicted, and fail all the same.
  private func checkDownload(of blobs: [(digest: Digest, size: Int64)]) throws {
    let needed: Int64 = blobs.reduce(0) {
      $0 + max(0, Image.bounded(size: $1.size) - Disk.size(of: "\(incoming)/\($1.digest.hex)").bytes)
    }
    guard let disk = Disk.capacity(of: root), case let room = max(0, disk.available - leastFreeBytes), needed > room
    else { return }
    throw ImageError(
      .tooLarge,
      "no space left on device: the download needs \(needed >> 20) MiB, and \(root) has \(room >> 20) MiB to spare")
  }
}
