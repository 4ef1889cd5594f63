import Foundation
import Linux
import Primitives

/// A hidden folder of mode 0700 in which output is assembled before it is renamed into place.
public struct StagingFolder: Sendable {
  public let path: String
  /// Held while the folder is in use: one whose lock is free was left by a process that died.
  private let lock: CInt
  private static let prefix = ".martlet-partial-"

  /// Makes `parent` where it is missing, and removes what dead processes left there.
  public init(in parent: String) throws {
    let files = FileManager.default
    do { try SecretFiles(directory: parent).prepare() } catch { throw StartFailure(cause: error) }
    for name in (try? files.contentsOfDirectory(atPath: parent)) ?? [] where name.hasPrefix(Self.prefix) {
      let lock = "\(parent)/\(name)/lock"
      if access(lock, F_OK) == 0, (try? Self.isLocked(lock)) == false {
        try? files.removeItem(atPath: "\(parent)/\(name)")
      }
    }
    path = "\(parent)/\(Self.prefix)\(UUID().uuidString)"
    guard mkdir(path, 0o700) == 0 else { throw StartFailure("cannot write in \(parent): \(errorText(errno))") }
    // The lock file gets its final name only once it is locked, so other processes never see it unlocked. On a file
    // system without locks it is never renamed.
    lock = open(path + "/lock.new", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    if flock(lock, LOCK_EX) == 0 { rename(path + "/lock.new", path + "/lock") }
  }

  /// Opens a new file of mode 0600 for writing.
  public func createFile(_ name: String) throws -> (path: String, file: FileHandle) {
    let descriptor: Descriptor = try Descriptor(opening: "\(path)/\(name)", O_WRONLY | O_CREAT | O_EXCL)
    return ("\(path)/\(name)", FileHandle(fileDescriptor: descriptor.release(), closeOnDealloc: true))
  }

  public func remove() {
    try? FileManager.default.removeItem(atPath: path)
    close(lock)
  }

  /// Whether a process holds flock(2) on a file.
  public static func isLocked(_ path: String) throws -> Bool {
    guard let file: Int32 = try Disk.ifPresent(Descriptor(opening: path, O_RDONLY).release()) else { return false }
    defer { close(file) }
    return flock(file, LOCK_SH | LOCK_NB) != 0
  }

  /// An error's message. Foundation's errors print as a dump, so they are replaced by the system's error text.
  public static func reason(_ error: any Error) -> String {
    guard let error = error as? CocoaError else { return "\(error)" }
    guard let cause = error.userInfo[NSUnderlyingErrorKey] as? any Error else { return error.localizedDescription }
    return errorText((cause as? POSIXError)?.code.rawValue ?? Int32((cause as NSError).code))
  }
}
