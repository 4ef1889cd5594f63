import Glibc
import Linux

/// A blob that is being downloaded. It appears in the store only once it is complete and matches its digest.
///
/// The partial download is kept in `incoming/HEX` and survives an agent restart, so the next download resumes it. A
/// lock on that file serializes the pulls of two images that share a layer, and of two nodes that share a store.
///
/// Used by one task at a time. The instance methods block on the disk.
final class IncomingBlob: @unchecked Sendable {
  let digest: Digest
  /// The size according to the manifest. Bytes beyond it are rejected.
  let size: Int64
  /// The number of bytes downloaded so far.
  private(set) var count: Int64 = 0

  private let store: ImageStore
  private let path: String
  private let file: Descriptor
  private var hasher = Digest.Hasher()
  /// Whether `path` still names this file.
  private var isIncoming = true

  /// The delay between attempts to lock a blob that another pull is fetching.
  private static let pause = Duration.milliseconds(100)

  /// Waits until nobody else fetches the blob.
  ///
  /// - Returns: nil if the store has it by then.
  static func claim(_ digest: Digest, size: Int64, in store: ImageStore) async throws -> IncomingBlob? {
    while true {
      let (blob, isThere) = try await ImageStore.onThread { () -> (IncomingBlob?, Bool) in
        if Disk.exists(store.blobPath(digest)) { return (nil, true) }
        return (try open(digest, size: size, in: store), false)
      }
      if isThere || blob != nil { return blob }
      try await Task.sleep(for: pause)
    }
  }

  /// - Returns: nil if another pull holds the file's lock, or has just finished the blob.
  private static func open(_ digest: Digest, size: Int64, in store: ImageStore) throws -> IncomingBlob? {
    // Not in `staging`, because every image import cleans that directory up.
    let path = "\(store.incoming)/\(digest.hex)"
    try Disk.makeDirectories(store.incoming, mode: 0o700)
    let file = try Descriptor(opening: path, O_RDWR | O_CREAT | O_APPEND | O_NOFOLLOW)
    if flock(file.number, LOCK_EX | LOCK_NB) != 0 {
      guard errno == EWOULDBLOCK else { throw SystemError("lock", path) }
      return nil
    }
    // The lock's previous holder may have renamed or removed the file between `open` and `flock`.
    var (opened, named) = (stat(), stat())
    guard fstat(file.number, &opened) == 0, stat(path, &named) == 0, opened.st_ino == named.st_ino else { return nil }
    let blob = IncomingBlob(digest, size: size, store: store, path: path, file: file)
    if Disk.exists(store.blobPath(digest)) { return nil }
    if Int64(opened.st_size) > size { try blob.restart() } else { try blob.hashWhatIsThere() }
    return blob
  }

  private init(_ digest: Digest, size: Int64, store: ImageStore, path: String, file: consuming Descriptor) {
    self.digest = digest
    self.size = size
    self.store = store
    self.path = path
    self.file = file
  }

  deinit { if isIncoming, count == 0 { unlink(path) } }

  private func hashWhatIsThere() throws {
    while case let piece = try file.read(upTo: FileSource.pieceBytes), !piece.isEmpty { note(piece) }
  }

  private func note(_ bytes: [UInt8]) {
    bytes.withUnsafeBytes { hasher.update($0) }
    count += Int64(bytes.count)
  }

  /// Discards the bytes downloaded so far.
  func restart() throws {
    guard ftruncate(file.number, 0) == 0 else { throw SystemError("truncate", path) }
    hasher = Digest.Hasher()
    count = 0
  }

  func append(_ bytes: [UInt8]) throws {
    do {
      guard count + Int64(bytes.count) <= size else {
        throw ImageError(.corrupt, "blob \(digest) is larger than its manifest says")
      }
      try store.checkRoom(Int64(bytes.count))
      try file.writeAll(bytes)
    } catch {
      // Discard the partial download, which frees its space if the disk is full.
      try? restart()
      throw error
    }
    note(bytes)
  }

  /// Moves the complete blob into the store. Discards the content and throws if the digest doesn't match.
  func finish() throws {
    guard hasher.finish() == digest else {
      try restart()
      throw ImageError(.corrupt, "blob \(digest): the content does not match its digest")
    }
    guard fdatasync(file.number) == 0 else { throw SystemError("sync", path) }
    guard rename(path, store.blobPath(digest)) == 0 else { throw SystemError("rename", path) }
    isIncoming = false
  }
}
