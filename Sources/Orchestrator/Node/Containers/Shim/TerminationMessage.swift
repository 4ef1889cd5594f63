import Glibc
import Linux

/// What a container says of its end, for its status in the API.
enum TerminationMessage {
  enum Limits {
    /// The end of the file that is kept, in bytes; this and the others as in Kubernetes.
    static let fileBytes = 4_096
    /// What the end of the log may have instead.
    static let logLines = 80
    static let logBytes = 2_048
  }

  /// - Parameters:
  ///   - file: where the container could leave a message.
  ///   - log: its log in the CRI's format, whose end speaks for it if it left none; nil if that isn't wanted.
  static func read(file: String, log: String?) -> String {
    var bytes = (try? end(of: file)) ?? []
    if bytes.isEmpty, let log { bytes = (try? end(ofLog: log)) ?? [] }
    return String(decoding: bytes, as: UTF8.self)
  }

  /// Links are not followed: the container could have made one.
  private static func end(of path: String) throws(SystemError) -> [UInt8] {
    let file = try Descriptor(opening: path, O_RDONLY | O_NOFOLLOW)
    let size = lseek(file.number, 0, SEEK_END)
    lseek(file.number, max(0, size - off_t(Limits.fileBytes)), SEEK_SET)
    return try file.read(upTo: Limits.fileBytes)
  }

  private static func end(ofLog path: String) throws(SystemError) -> [UInt8] {
    var options = LogOptions()
    options.tailLines = Limits.logLines
    var reader = try ContainerLogReader(path, options)
    var bytes: [UInt8] = []
    while let piece = try reader.next() {
      bytes += piece
      bytes.removeFirst(max(0, bytes.count - Limits.logBytes))
    }
    return bytes
  }
}
