import Images
import KubeAPI
import Linux

/// A JSON file that an actor replaces as a whole. Writes reach the disk in the order in which they were begun.
struct CheckpointFile {
  let path: String
  private var lastWrite: Task<Void, any Error>?

  init(path: String) { self.path = path }

  /// Nil if there is no file.
  func read() throws -> Value? {
    guard try Disk.isPresent(path) else { return nil }
    return try Value(json: Disk.read(path, limit: DeviceManager.Limits.checkpointBytes))
  }

  mutating func write(_ content: Value) -> Task<Void, any Error> {
    let write: Task<Void, any Error> = Task { [lastWrite, path] in
      _ = await lastWrite?.result
      try await Disk.onThread { try Disk.write(content, to: path) }
    }
    lastWrite = write
    return write
  }
}
