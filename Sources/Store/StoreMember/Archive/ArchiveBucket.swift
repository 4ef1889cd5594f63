import Archive
import Primitives
import SnapshotStorage

/// The objects of one history in a bucket.
struct ArchiveBucket: Sendable {
  /// What a listing has found.
  struct Listing: Sendable {
    var files: [ArchiveFile] = []
    /// Objects that were written with another key, or without one.
    var foreign: [(name: String, last: LogIndex)] = []
  }

  let bucket: SnapshotBucket
  private let folder: String

  init(history: UInt64, in bucket: SnapshotBucket) {
    (self.bucket, folder) = (bucket, "\(ArchiveFolder.name)/\(ArchiveFile.folder(of: history))/")
  }

  func name(of file: ArchiveFile) -> String { folder + file.name + bucket.archiveSuffix }

  func list(from start: LogIndex? = nil) async throws -> Listing {
    let suffix: String = bucket.archiveSuffix
    var listing: Listing = Listing()
    for (name, size) in try await bucket.objects(in: folder, after: start.map(ArchiveFile.prefix)) {
      let plain: String = SnapshotBucket.withoutArchiveSuffix(name)
      guard let file = ArchiveFile(name: plain, bytes: size) else { continue }
      if plain + suffix == name { listing.files.append(file) } else { listing.foreign.append((name, file.last)) }
    }
    return listing
  }

  /// Removes expired files, and the objects of earlier keys that are at least as old.
  func remove(_ files: [ArchiveFile], of listing: Listing) async throws {
    guard let newest = files.last?.last else { return }
    try await bucket.delete(files.map(name) + listing.foreign.filter { $0.last <= newest }.map { folder + $0.name })
  }

  /// Uploads a snapshot and reads it back, after freeing the parts that this writer's earlier uploads have left.
  func upload(_ path: String, as file: ArchiveFile) async throws {
    try? await bucket.abortUploads(in: folder) { $0.contains("-\(file.writer).\(file.kind.rawValue)") }
    _ = try await bucket.upload(path, as: name(of: file))
  }
}
