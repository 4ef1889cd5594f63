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

  /// Adds a small blob whose digest was computed.
  func add(_ bytes: [UInt8], _ digest: Digest) throws {
    guard !Disk.exists(blobPath(digest)) else { return }
    try writeBeside(bytes, to: blobPath(digest), mode: 0o600)
  }

  /// Writes a file without the store's lock. Others may write the same content to the same path meanwhile.
  func writeBeside(_ bytes: [UInt8], to path: String, mode: mode_t) throws(SystemError) {
    let temporary = "\(incoming)/small-\(UInt64.random(in: 0...UInt64.max))"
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
    return missing
  }
}
