import Foundation
import TextFiles

/// Files that only their owner may read, replaced atomically.
public struct SecretFiles: Sendable {
  let directory: String

  public init(directory: String) { self.directory = directory }

  /// Makes the directory, mode 0700, if it isn't there.
  public func prepare() throws {
    do {
      try FileManager.default.createDirectory(
        atPath: directory, withIntermediateDirectories: true,
        attributes: [.posixPermissions: 0o700])
    } catch {
      throw PKIError("can't make the directory \(directory): \(error.localizedDescription)")
    }
  }

  /// The file's text, or nil where there is no such file.
  public func read(_ name: String) throws -> String? {
    let path = directory + "/" + name
    guard FileManager.default.fileExists(atPath: path) else { return nil }
    let bytes: [UInt8]
    do { bytes = try TextFile.bytes(path) } catch { throw PKIError(error.description) }
    // A power loss may leave zeros. The caller knows whether such a file can be made again.
    guard let text = (try? TextFile.decode(bytes)) ?? String(validating: bytes, as: UTF8.self) else {
      throw PKIError("can't read \(path): it is neither UTF-8 nor UTF-16 text")
    }
    return text
  }

  /// The same for certificates and keys, which an operator may have put there.
  func readPEM(_ name: String) throws -> String? { try read(name).map(PEM.normalized) }

  /// Writes to a temporary name, mode 0600 from its first byte on, syncs and renames.
  public func write(_ name: String, _ text: String) throws {
    let path = directory + "/" + name
    // Two servers in containers that share the directory may have the same pid.
    let temporary = "\(path).\(UInt64.random(in: .min ... .max)).tmp"
    let descriptor = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw PKIError("can't write \(path): \(reason())") }
    defer { close(descriptor) }
    var bytes = Array(text.utf8)[...]
    while !bytes.isEmpty {
      let written = bytes.withUnsafeBytes { Foundation.write(descriptor, $0.baseAddress, $0.count) }
      if written < 0 {
        if errno == EINTR { continue }
        let message = reason()
        unlink(temporary)
        throw PKIError("can't write \(path): \(message)")
      }
      bytes = bytes.dropFirst(written)
    }
    guard fsync(descriptor) == 0, rename(temporary, path) == 0 else {
      let message = reason()
      unlink(temporary)
      throw PKIError("can't write \(path): \(message)")
    }
  }

  private func reason() -> String { String(cString: strerror(errno)) }
}
