import Archive
import Diagnostics
import Foundation
import Linux
import MVCC
import Persistence
import Primitives
import Replica
import SnapshotStorage
import Synchronization

/// An archive as restores and readers see it: all histories in a folder or a bucket.
public struct ArchiveSource: Sendable {
  private static let parallelDownloads: Int = 16

  /// The folder or the `s3://` URL.
  public let name: String
  /// The histories that have files, by the time at which they end.
  public let catalogs: [ArchiveCatalog]
  private let bucket: SnapshotBucket?
  /// How many objects the bucket's key can't read.
  public private(set) var foreignObjects: Int = 0

  /// - Parameter directory: a snapshot directory, the archive in it, or a data directory with one.
  public init(directory: String) throws {
    let candidates: [String] = [ArchiveFolder.name, "snapshots/" + ArchiveFolder.name].map { "\(directory)/\($0)" }
    let name: String = candidates.first(where: Disk.exists) ?? directory
    let folders: [String]
    do { folders = try FileManager.default.contentsOfDirectory(atPath: name) } catch {
      throw StartFailure("cannot read \(name): \(StagingFolder.reason(error))").caused(by: error)
    }
    (self.name, bucket) = (name, nil)
    catalogs = Self.sorted(
      try folders.compactMap(ArchiveFile.history).map { history in
        ArchiveCatalog(history: history, files: try ArchiveFolder(history: history, in: name).list())
      })
  }

  public init(bucket: SnapshotBucket) async throws {
    (name, self.bucket) = (bucket.url + ArchiveFolder.name, bucket)
    var found: [ArchiveCatalog] = []
    for history in try await bucket.folders(in: ArchiveFolder.name + "/").compactMap(ArchiveFile.history) {
      let listing: ArchiveBucket.Listing = try await ArchiveBucket(history: history, in: bucket).list()
      found.append(ArchiveCatalog(history: history, files: listing.files))
      foreignObjects += listing.foreign.count
    }
    catalogs = Self.sorted(found)
  }

  private static func sorted(_ catalogs: [ArchiveCatalog]) -> [ArchiveCatalog] {
    catalogs.filter { !$0.files.isEmpty }.map { ($0.spans.last?.endTime ?? 0, $0) }.sorted { $0.0 < $1.0 }.map(\.1)
  }

  // MARK: Choosing a history

  /// The history to read. It never guesses between two that could both be meant.
  ///
  /// - Parameters:
  ///   - named: the history that the user has named.
  ///   - own: that of the cluster on this machine, which is taken if it has the target.
  public func catalog(for target: ArchiveTarget, named: String?, own: String? = nil) throws -> ArchiveCatalog {
    func find(_ name: String?) -> ArchiveCatalog? { catalogs.first { ArchiveFile.folder(of: $0.history) == name } }
    let otherKey: String =
      foreignObjects == 0
      ? "" : "; \(foreignObjects) objects are for another key than that of --etcd-s3-encryption-key-file, or for none"
    if let named {
      guard let catalog = find(named) else { throw StartFailure("\(name) has no history \(named)\(otherKey)") }
      return catalog
    }
    guard let newest = catalogs.last else { throw StartFailure("\(name) holds no archived changes\(otherKey)") }
    if let catalog = find(own), catalog.covers(target) { return catalog }
    let candidates: [ArchiveCatalog] = catalogs.filter { $0.covers(target) && !$0.spans.isEmpty }
    guard candidates.count > 1 else { return candidates.first ?? find(own) ?? nearest(to: target) ?? newest }
    // A restore raises the revision. An empty cluster on a reinstalled machine, or one that ran meanwhile, is no heir.
    if target == .latest, let heir = candidates.last, let start = heir.spans.first?.snapshot,
      candidates.dropLast().allSatisfy({ earlier in
        earlier.spans.allSatisfy { $0.endTime <= start.time && $0.endRevision <= start.revision }
      })
    {
      return heir
    }
    let choices: [String] = candidates.flatMap { catalog in
      catalog.spans.suffix(1).map {
        "\(ArchiveFile.folder(of: catalog.history)) (until \($0.endTime.archiveTimeText), revision \($0.endRevision))"
      }
    }
    throw StartFailure(
      "\(name) has the histories of several clusters; choose one with --history: \(choices.joined(separator: ", "))")
  }

  /// The last history that began before a target, or else the first.
  private func nearest(to target: ArchiveTarget) -> ArchiveCatalog? {
    catalogs.last { catalog in
      guard let start = catalog.spans.first?.snapshot else { return false }
      switch target {
      case .latest: return true
      case .time(let time): return start.time <= time
      case .revision(let revision): return start.revision <= revision
      }
    } ?? catalogs.first
  }

  // MARK: Reading

  /// Calls `body` on a thread that may block.
  ///
  /// - Parameter scratch: a folder for downloads, and for values that exceed the memory.
  public func read<Outcome: Sendable>(
    _ catalog: ArchiveCatalog, scratch: String, _ body: @escaping @Sendable (inout ArchiveReader) throws -> Outcome
  ) async throws -> Outcome {
    try await Disk.onThread {
      let values: String = "\(scratch)/values-\(UUID().uuidString)"
      defer { try? Disk.removeTree(values) }
      let memory: StoreMemory? = try SnapshotRestore.memory(
        MemoryLimit.ofThisProcess?.budget, in: values, fileSystem: LinuxFileSystem())
      let folder: String = ArchiveFolder(history: catalog.history, in: bucket == nil ? name : scratch).path
      var reader: ArchiveReader = ArchiveReader(catalog, folder: folder, fileSystem: LinuxFileSystem(), memory: memory)
      {
        if let bucket { try Self.download($0, from: ArchiveBucket(history: catalog.history, in: bucket), to: folder) }
      }
      return try body(&reader)
    }
  }

  /// A history without the files that are damaged. A bucket's objects aren't downloaded for this. Blocks.
  public func verified(_ catalog: ArchiveCatalog) throws -> (catalog: ArchiveCatalog, damage: [String]) {
    guard bucket == nil else { return (catalog, []) }
    let folder: String = ArchiveFolder(history: catalog.history, in: name).path
    var reader: ArchiveReader = ArchiveReader(catalog, folder: folder, fileSystem: LinuxFileSystem())
    try reader.verify()
    // The writer may have removed expired files meanwhile.
    return (reader.catalog, reader.damage.filter { Disk.exists("\(folder)/\($0.file.name)") }.map { "\(folder)/\($0)" })
  }

  /// Blocks until the files that `folder` lacks are there, decrypted.
  private static func download(_ files: [ArchiveFile], from bucket: ArchiveBucket, to folder: String) throws {
    try Disk.makeDirectories(folder, mode: 0o700)
    let missing: [ArchiveFile] = files.filter { !Disk.exists("\(folder)/\($0.name)") }
    let failure: Mutex<(any Error)?> = Mutex(nil)
    let done: DispatchSemaphore = DispatchSemaphore(value: 0)
    Task.detached {
      do {
        try await withThrowingTaskGroup(of: Void.self) { group in
          for (number, file) in missing.enumerated() {
            if number >= parallelDownloads { try await group.next() }
            group.addTask { try await download(file, from: bucket, to: "\(folder)/\(file.name)") }
          }
          try await group.waitForAll()
        }
      } catch { failure.withLock { $0 = error } }
      done.signal()
    }
    done.wait()
    if let error = failure.withLock({ $0 }) { throw error }
  }

  private static func download(_ file: ArchiveFile, from bucket: ArchiveBucket, to path: String) async throws {
    let name: String = bucket.name(of: file)
    let target: Descriptor = try Descriptor(opening: path, O_WRONLY | O_CREAT | O_TRUNC)
    do { try await bucket.bucket.download(name) { try target.writeAll(Array($0)) } } catch {
      unlink(path)
      if let failure = error as? StartFailure {
        throw ArchiveReader.Damage(file, reason: String(failure.description.prefix { $0 != ";" }))
      }
      if SnapshotBucket.isMissing(error) { throw ArchiveReader.Damage(file, reason: "it was deleted") }
      if file.bytes == 0 { throw ArchiveReader.Damage(file, reason: "it is empty") }
      throw StartFailure("cannot copy \(bucket.bucket.url + name)", cause: error)
    }
  }
}
