/// File paths as the kernel reads them: byte by byte.
///
/// `split`, `hasPrefix` and `lastIndex` of `String` work on grapheme clusters. They miss a `/` that a combining mark
/// follows, so they see one harmless name in `"../\u{301}"`. Paths that users write need the functions below.
extension StringProtocol {
  /// The non-empty parts between the occurrences of an ASCII character.
  public func split(atByte separator: Unicode.Scalar) -> [String] {
    utf8.split(separator: UInt8(ascii: separator)).map { String(decoding: $0, as: UTF8.self) }
  }

  public var pathSegments: [String] { split(atByte: "/") }

  public var isAbsolutePath: Bool { utf8.first == UInt8(ascii: "/") }

  /// Whether the path may lead upwards: it has a `..`, or a NUL, at which the kernel would cut a name such as `..\0x`.
  public var mayClimbPath: Bool { utf8.contains(0) || pathSegments.contains("..") }

  /// The text before the last slash; nil without a slash.
  public var parentPath: String? {
    let bytes: [UInt8] = Array(utf8)
    return bytes.lastIndex(of: UInt8(ascii: "/")).map { String(decoding: bytes[..<$0], as: UTF8.self) }
  }

  /// The path relative to a directory: empty for the directory itself, and nil for a path outside it.
  public func relativePath(in directory: String) -> String? {
    let prefix: String = directory == "/" ? directory : directory + "/"
    guard utf8.starts(with: prefix.utf8) || utf8.elementsEqual(directory.utf8) else { return nil }
    return String(decoding: utf8.dropFirst(prefix.utf8.count), as: UTF8.self)
  }
}
