import CLinux
import Glibc
import Linux

/// The extended attributes that a layer may give to files and directories: POSIX ACLs and `user.*`.
enum ExtendedAttributes {
  /// Linux's bound for a value and for a file's list of names.
  private static let bufferBytes: Int = 64 << 10

  /// Other attributes instruct overlayfs or the node's security modules, which an image may not do.
  static func isAllowed(_ name: String) -> Bool {
    name.hasPrefix("system.posix_acl_") || name.hasPrefix("user.") && !name.hasPrefix("user.overlay.")
  }

  /// Like containerd, skips attributes that the file system doesn't support.
  static func set(_ attributes: [String: [UInt8]], on file: Int32) throws(SystemError) {
    for (name, value) in attributes {
      guard fsetxattr(file, name, value, value.count, 0) == 0 || errno == EOPNOTSUPP else {
        throw SystemError("set attribute", name)
      }
    }
  }

  static func read(from file: Int32) -> [String: [UInt8]] {
    var names = [CChar](repeating: 0, count: bufferBytes)
    var value = [UInt8](repeating: 0, count: bufferBytes)
    var attributes: [String: [UInt8]] = [:]
    let length = flistxattr(file, &names, bufferBytes)
    for bytes in names.prefix(max(0, length)).split(separator: 0) {
      let name = String(decoding: bytes.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
      let count = fgetxattr(file, name, &value, bufferBytes)
      if count >= 0, isAllowed(name) { attributes[name] = Array(value[..<count]) }
    }
    return attributes
  }
}
