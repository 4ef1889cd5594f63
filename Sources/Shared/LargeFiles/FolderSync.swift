import Glibc

/// Makes names, and their removal, durable. Syncing a file does not sync its name.
public enum FolderSync {
  public struct Failure: Error {
    public let call: String
    public let number: Int32
  }

  public static func sync(_ folder: String) throws(Failure) {
    var descriptor: Int32
    repeat { descriptor = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC) } while descriptor < 0 && errno == EINTR
    guard descriptor >= 0 else { throw Failure(call: "open", number: errno) }
    defer { close(descriptor) }
    guard fsync(descriptor) == 0 else { throw Failure(call: "fsync", number: errno) }
  }

  /// The folder that holds a path's last name.
  public static func parent(of path: String) -> String {
    var trimmed: Substring = path[...]
    while trimmed.count > 1, trimmed.last == "/" { trimmed.removeLast() }
    guard let slash = trimmed.lastIndex(of: "/") else { return "." }
    return slash == trimmed.startIndex ? "/" : String(trimmed[..<slash])
  }
}
