import Glibc
import KubeAPI
import Linux

extension Disk {
  public static func readJSON(_ path: String) throws -> Value {
    try Value(json: read(path))
  }

  /// Reads JSON like ``readUnlessLost(_:)``; nil too if the content is no JSON.
  public static func readRecord(_ file: String) throws(SystemError) -> Value? {
    try readUnlessLost(file).flatMap { try? Value(json: $0) }
  }

  /// Reads a file that the node can recover without; nil if it is absent, or the disk has damaged it.
  ///
  /// - Throws: errors that say nothing about the content, such as a lack of memory or descriptors.
  public static func readUnlessLost(_ path: String) throws(SystemError) -> [UInt8]? {
    do { return try ifPresent(read(path)) } catch {
      // One bad sector must not keep the agent from starting.
      guard [EIO, EBADMSG, EUCLEAN, EFBIG].contains(error.number) else { throw error }
      return nil
    }
  }

  public static func write(
    _ value: Value, to path: String, mode: mode_t = 0o600, isDurable: Bool = true
  ) throws(SystemError) {
    try write(value.json, to: path, mode: mode, isDurable: isDurable)
  }
}
