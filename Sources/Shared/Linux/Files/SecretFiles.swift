import Foundation
import Primitives
import TextFiles

/// Files that only their owner may read, replaced atomically. Once a call returns, its changes survive a power loss.
public struct SecretFiles: Sendable {
  public let directory: String

  public init(directory: String) { self.directory = directory }

  /// Makes the directory and its parents where they are missing.
  public func prepare(mode: mode_t = 0o700) throws {
    var isDirectory: ObjCBool = false
    if FileManager.default.fileExists(atPath: directory, isDirectory: &isDirectory), isDirectory.boolValue { return }
    let above = URL(filePath: directory, directoryHint: .notDirectory).deletingLastPathComponent().path
    let parent = SecretFiles(directory: above)
    if !FileManager.default.fileExists(atPath: above), above != directory { try parent.prepare(mode: mode) }
    // Another process may have made it meanwhile.
    guard mkdir(directory, mode) == 0 || errno == EEXIST && access(directory + "/.", F_OK) == 0 else {
      throw StartFailure("can't create the directory \(directory): \(reason())")
    }
    // A parent directory with write permission but no read permission can't be opened for a sync.
    if access(above, R_OK) == 0 { try parent.sync() }
  }

  /// Makes the names in the directory durable, after a rename or a removal.
  public func sync() throws {
    do { try Disk.syncDirectory(directory) } catch {
      throw StartFailure("can't sync \(directory): \(errorText(error.number))")
    }
  }

  /// Like `read`, but throws if the file is blank. Use it for a file that must not be regenerated, since others rely on
  /// its content.
  public func readOriginal(_ name: String) throws -> String? {
    let text = try read(name)
    // After a power loss some file systems show zeros in place of what wasn't synced.
    guard text?.allSatisfy({ $0.isWhitespace || $0 == "\0" }) == true else { return text }
    throw StartFailure(
      "\(directory)/\(name) is empty: copy it from another control-plane machine, or from a snapshot ('tar -xf')")
  }

  /// The file's text, or nil where there is no such file.
  public func read(_ name: String) throws -> String? {
    let path = directory + "/" + name
    guard Disk.mayExist(path) else { return nil }
    let bytes: [UInt8]
    do { bytes = try TextFile.bytes(path) } catch { throw StartFailure(cause: error) }
    // A power loss may leave zeros. The caller knows whether such a file can be made again.
    guard let text = (try? TextFile.decode(bytes)) ?? String(validating: bytes, as: UTF8.self) else {
      throw StartFailure("can't read \(path): it is neither UTF-8 nor UTF-16 text")
    }
    return text
  }

  /// Like `read`, but normalizes the PEM text, since an operator may have supplied the certificate or key.
  public func readPEM(_ name: String) throws -> String? { try read(name).map(PEM.normalized) }

  public func write(_ name: String, _ text: String, mode: mode_t = 0o600) throws {
    try write(name, bytes: Array(text.utf8), mode: mode)
  }

  /// Writes to a temporary name, mode 0600 from its first byte on; syncs it, renames it and syncs the directory.
  public func write(_ name: String, bytes content: [UInt8], mode: mode_t = 0o600) throws {
    let path = directory + "/" + name
    // Two servers in containers that share the directory may have the same pid.
    let temporary = "\(path).\(UInt64.random(in: .min ... .max)).tmp"
    do throws(SystemError) {
      let file: Descriptor = try Descriptor(opening: temporary, O_WRONLY | O_CREAT | O_EXCL)
      try file.writeAll(content)
      guard mode == 0o600 || fchmod(file.number, mode) == 0, fsync(file.number) == 0, rename(temporary, path) == 0
      else { throw SystemError("write") }
    } catch {
      unlink(temporary)
      guard Disk.isFull(error.number), Disk.holds(content, at: path, mode: mode) else {
        throw StartFailure("can't write \(path): \(errorText(error.number))")
      }
    }
    try sync()
  }

  private func reason() -> String { String(cString: strerror(errno)) }
}
