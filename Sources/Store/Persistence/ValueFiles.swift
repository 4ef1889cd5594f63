import CLZ4
import Primitives
import Synchronization

/// A directory of scratch files, each holding a sequence of compressed blocks.
///
/// Only the process that wrote a file can read it: a block's place, sizes and checksum are in its `Extent` alone. Any
/// thread may read; one at a time may write and remove. All of it blocks.
public final class ValueFiles: Sendable {
  /// Where a block lies in its file.
  public struct Extent: Sendable {
    var offset: UInt64 = 0
    /// Equal to `size` if the block is not compressed.
    var storedSize: UInt32 = 0
    /// Bytes of the contents.
    public internal(set) var size: UInt32 = 0
    /// CRC-32C of the stored bytes.
    var checksum: UInt32 = 0

    public init() {}
  }

  private struct Writing {
    /// The directory exists, is locked, and has no files of an earlier run.
    var isPrepared: Bool = false
    var unsyncedBytes: UInt64 = 0
  }

  private static let suffix = ".values"

  private let directory: String
  private let fileSystem: any FileSystem
  private let writing: Mutex<Writing> = Mutex(Writing())

  /// Removes the files of an earlier run. The directory is made by the first write.
  ///
  /// - Throws: `locked` if another process uses the directory. Other errors are deferred to the first write, so that a
  ///   member that needs no value files can still start.
  public init(directory: String, fileSystem: any FileSystem) throws(PersistenceError) {
    self.directory = directory
    self.fileSystem = fileSystem
    do {
      _ = try fileSystem.list(directory)
      try prepare()
    } catch {
      if error.code == .locked { throw error }
    }
  }

  private func prepare() throws(PersistenceError) {
    if writing.withLock({ $0.isPrepared }) { return }
    try fileSystem.perform([.createDirectory(path: directory), .lockDirectory(path: directory)])
    do {
      for name in try fileSystem.list(directory) where name.hasSuffix(Self.suffix) {
        try fileSystem.perform([.remove(path: directory + "/" + name)])
      }
    } catch {
      try? fileSystem.perform([.unlockDirectory(path: directory)])
      throw error
    }
    writing.withLock { $0.isPrepared = true }
  }

  private func path(of file: Int) -> String { "\(directory)/\(file)\(Self.suffix)" }

  /// Appends a block to `output`, which is to be written at `offset`: as an LZ4 block, or as it is if that is no shorter.
  public static func encode(_ contents: [UInt8], at offset: Int, to output: inout [UInt8]) -> Extent {
    let compressed = [UInt8](unsafeUninitializedCapacity: contents.count) { target, filled in
      filled = contents.withUnsafeBytes { source in
        let room = Int32(source.count - 1)
        return Int(LZ4_compress_default(characters(source), characters(target), Int32(source.count), room))
      }
    }
    let stored = compressed.isEmpty ? contents : compressed
    var extent = Extent()
    extent.offset = UInt64(offset + output.count)
    extent.storedSize = UInt32(stored.count)
    extent.size = UInt32(contents.count)
    extent.checksum = CRC32C.checksum(stored)
    output += stored
    return extent
  }

  public func write(_ bytes: [UInt8], to file: Int, at offset: Int) throws(PersistenceError) {
    try prepare()
    let path = path(of: file)
    try fileSystem.perform([.write(path: path, offset: UInt64(offset), bytes: .array(bytes))])
    // The data need not be durable. But the kernel can't reclaim dirty pages, and the log's syncs would wait for all
    // the dirty pages that had piled up.
    let isDue = writing.withLock { writing in
      writing.unsyncedBytes += UInt64(bytes.count)
      if writing.unsyncedBytes < SnapshotLimits.syncBytes / 2 { return false }
      writing.unsyncedBytes = 0
      return true
    }
    if isDue { try fileSystem.perform([.syncData(path: path)]) }
  }

  /// Opens a file that has been written to.
  public func reader(of file: Int) throws(PersistenceError) -> FileReader { try fileSystem.reader(of: path(of: file)) }

  /// The contents of a block.
  ///
  /// - Throws: `corrupt`, `missing` or `io`.
  public func read(_ extent: Extent, of file: Int, with opened: FileReader? = nil) throws(PersistenceError) -> [UInt8] {
    let read: FileReader = if let opened { opened } else { try reader(of: file) }
    let stored: [UInt8] = try read(extent.offset, Int(extent.storedSize))
    if stored.count == extent.storedSize, CRC32C.checksum(stored) == extent.checksum {
      if extent.storedSize == extent.size { return stored }
      let contents = [UInt8](unsafeUninitializedCapacity: Int(extent.size)) { target, filled in
        filled = stored.withUnsafeBytes { source in
          let room = Int32(extent.size)
          return max(0, Int(LZ4_decompress_safe(characters(source), characters(target), Int32(source.count), room)))
        }
      }
      if contents.count == extent.size { return contents }
    }
    throw PersistenceError(.corrupt, "a block in a value file is corrupt", path: path(of: file), offset: extent.offset)
  }

  public func remove(_ file: Int) throws(PersistenceError) {
    // Without the directory lock, a file of this name may belong to another process.
    if writing.withLock({ $0.isPrepared }) { try fileSystem.perform([.remove(path: path(of: file))]) }
  }
}

private func characters(_ bytes: UnsafeRawBufferPointer) -> UnsafePointer<CChar>? {
  bytes.baseAddress?.assumingMemoryBound(to: CChar.self)
}

private func characters(_ bytes: UnsafeMutableBufferPointer<UInt8>) -> UnsafeMutablePointer<CChar>? {
  UnsafeMutableRawPointer(bytes.baseAddress)?.assumingMemoryBound(to: CChar.self)
}
