import Archive
import Diagnostics
import Foundation
import Linux
import Persistence
import Primitives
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
  public var foreignObjects: Int { foreignFiles.values.reduce(0) { $0 + $1.count } }
  /// What the names of those objects say, by history.
  private(set) var foreignFiles: [UInt64: [ArchiveFile]] = [:]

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
      foreignFiles[history] = Array(listing.foreign.values.joined())
    }
    catalogs = Self.sorted(found)
  }

  private static func sorted(_ catalogs: [ArchiveCatalog]) -> [ArchiveCatalog] {
    catalogs.filter { !$0.files.isEmpty }.map { ($0.spans.last?.endTime ?? 0, $0) }.sorted { $0.0 < $1.0 }.map(\.1)
  }

  // MARK: Reading

  /// Calls `body` on a thread that may block.
  public func read<Outcome: Sendable>(
    _ catalog: ArchiveCatalog, scratch: Scratch, _ body: @escaping @Sendable (inout ArchiveReader) throws -> Outcome
  ) async throws -> Outcome {
    try await Disk.onThread {
      try scratch.withMemory { memory, checkRoom in
        let folder: String = ArchiveFolder(history: catalog.history, in: bucket == nil ? name : scratch.path).path
        defer { if bucket != nil { try? Disk.removeTree(folder) } }
        let fileSystem: LinuxFileSystem = LinuxFileSystem()
        var reader: ArchiveReader = ArchiveReader(catalog, folder: folder, fileSystem: fileSystem, memory: memory) {
          try checkRoom()
          guard let bucket else { return }
          // A bucket's archive has no bound, so the disk holds only the files that are being read. `fileSystem` keeps
          // files open, and with them their space, unless it removes them itself.
          try fileSystem.perform(Disk.names(in: folder).map { .remove(path: "\(folder)/\($0)") })
          try scratch.checkRoom(for: $0.reduce(0) { $0 + Int($1.bytes) })
          try Self.download($0, from: ArchiveBucket(history: catalog.history, in: bucket), to: folder)
        }
        return try body(&reader)
      }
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

  /// Blocks until the files are in `folder`, decrypted.
  private static func download(_ files: [ArchiveFile], from bucket: ArchiveBucket, to folder: String) throws {
    try Disk.makeDirectories(folder, mode: 0o700)
    let failure: Mutex<(any Error)?> = Mutex(nil)
    let done: DispatchSemaphore = DispatchSemaphore(value: 0)
    Task.detached {
      do {
        try await withThrowingTaskGroup(of: Void.self) { group in
          for (number, file) in files.enumerated() {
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
      if SnapshotBucket.isInColdStorage(error) { throw ArchiveReader.Damage(file, reason: "it is in cold storage") }
      if file.bytes == 0 { throw ArchiveReader.Damage(file, reason: "it is empty") }
      throw StartFailure("cannot copy \(bucket.bucket.url + name)", cause: error)
    }
  }
}
