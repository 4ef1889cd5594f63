import Glibc
import Linux

/// A blob on its way into the store. It appears there only once it is whole and has its digest.
///
/// What has come so far lies in `incoming/HEX` and outlives the agent, so the next download goes on at its end. A lock on
/// that file keeps apart two images with a common layer, and two nodes with a common store.
///
/// Used by one task at a time. All of it blocks on the disk.
final class IncomingBlob: @unchecked Sendable {
  let digest: Digest
  /// What the manifest says; more isn't taken.
  let size: Int64
  /// Bytes that are here.
  private(set) var count: Int64 = 0

  private let store: ImageStore
  private let path: String
  private let file: Descriptor
  private var hasher = Digest.Hasher()
  /// Whether `path` still names this file.
  private var isIncoming = true

  /// How long is waited between two tries for a blob that somebody else is fetching.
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

  /// - Returns: nil while another has the file, or has just finished it.
  private static func open(_ digest: Digest, size: Int64, in store: ImageStore) throws -> IncomingBlob? {
    // Not in `staging`, which whoever imports an image empties.
    let path = "\(store.incoming)/\(digest.hex)"
    try Disk.makeDirectories(store.incoming, mode: 0o700)
    let file = try Descriptor(opening: path, O_RDWR | O_CREAT | O_APPEND | O_NOFOLLOW)
    if flock(file.number, LOCK_EX | LOCK_NB) != 0 {
      guard errno == EWOULDBLOCK else { throw SystemError("lock", path) }
      return nil
    }
    // The last holder may have renamed or removed it between the two calls.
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

  /// Forgets what has come.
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
      // A full disk gets its room back.
      try? restart()
      throw error
    }
    note(bytes)
  }

  /// Moves the whole blob into the store. One with another digest is forgotten.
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
