import Archive
import Primitives
import SnapshotStorage

/// The objects of one history in a bucket.
struct ArchiveBucket: Sendable {
  /// What a listing has found.
  struct Listing: Sendable {
    var files: [ArchiveFile] = []
    /// The objects that were written with another key, or without one, by the suffix of their names.
    var foreign: [String: [ArchiveFile]] = [:]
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
      let found: String = String(name.dropFirst(plain.count))
      if found == suffix { listing.files.append(file) } else { listing.foreign[found, default: []].append(file) }
    }
    return listing
  }

  /// The names of the other keys' objects whose retention is over.
  ///
  /// - Parameter listing: of the whole history.
  func outlivedObjects(in listing: Listing, _ settings: ArchiveSettings) -> [String] {
    let all: ArchiveCatalog = ArchiveCatalog(history: 0, files: listing.files + listing.foreign.values.joined())
    return listing.foreign.filter { all.hasOutlived($0.value, settings) }.flatMap { suffix, files in
      files.map { folder + $0.name + suffix }
    }
  }

  /// Uploads a snapshot and reads it back, after freeing the parts that this writer's earlier uploads have left.
  func upload(_ path: String, as file: ArchiveFile) async throws {
    try? await bucket.abortUploads(in: folder) { $0.contains("-\(file.writer).\(file.kind.rawValue)") }
    _ = try await bucket.upload(path, as: name(of: file))
  }
}
