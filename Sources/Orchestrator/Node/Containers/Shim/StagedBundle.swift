import CLinux
import Glibc
import KubeAPI
import Linux

/// Mounts that the shim prepares for crun, and that it removes once crun has copied them into the container.
enum StagedBundle {
  /// Runs `body` with an empty tmpfs at a path. Mounts in it never reach the node, even below a shared volume.
  static func withStaging<Result>(at path: String, _ body: () throws -> Result) throws -> Result {
    func makePrivate() -> Int32 { clinux_mount("none", path, nil, CLINUX_MOUNT_PRIVATE | CLINUX_MOUNT_RECURSIVE, nil) }
    try Disk.makeDirectories(path)
    try SystemError.check(clinux_mount("tmpfs", path, "tmpfs", 0, "mode=711"), "mount", path)
    defer {
      _ = makePrivate()
      _ = clinux_unmount_lazily(path)
    }
    try SystemError.check(makePrivate(), "make private", path)
    return try body()
  }

  /// Creates a directory or an empty file, whichever `source` can be mounted on.
  static func makeMountPoint(_ place: String, for source: String) throws(SystemError) {
    guard let type: mode_t = Disk.type(source) else { throw SystemError("stat", source) }
    if type == S_IFDIR { try Disk.makeDirectories(place) } else { try Disk.write([], to: place, isDurable: false) }
  }

  /// Replaces a bundle's configuration. `config.json` links to a file in memory, where the environment must stay.
  static func write(_ document: Value, to bundle: String) throws {
    guard let path: String = Disk.realPath(bundle + "/config.json") else {
      throw SystemError("find the bundle", bundle)
    }
    try Disk.write(document, to: path, isDurable: false)
  }
}
