import CLinux
import Glibc
import KubeAPI
import Linux
import Primitives

/// A file or directory in a volume that a container mounts instead of the whole (`subPath`).
///
/// Whoever writes in a volume can put links there at any time, also between a look and the mount, and also in
/// volumes that only the sandbox sees. So the shim opens the part without ever leaving the volume, and mounts what
/// it has opened at a place of its own; crun mounts that place.
struct VolumePart: Sendable, Equatable {
  /// The volume's directory.
  var volume: String
  /// Relative to it.
  var path: String
  /// Where the shim mounts it.
  var place: String

  /// Opens the part; makes it, as a directory, where it is missing. Links are followed as if the volume were the root.
  func open() throws(SystemError) -> Descriptor {
    let root = try Descriptor(opening: volume, CLINUX_OPEN_PATH | O_DIRECTORY)
    let number = clinux_open_in_root(root.number, path, CLINUX_OPEN_PATH, 0)
    guard number == -ENOENT else { return Descriptor(owning: try SystemError.check(number, "open", path)) }

    var info = stat()
    guard fstat(root.number, &info) == 0 else { throw SystemError("stat", volume) }
    var made = "."
    for name in path.pathSegments {
      let parent = try Descriptor(opening: made, inRoot: root, O_RDONLY | O_DIRECTORY)
      let isNew = mkdirat(parent.number, name, 0o755) == 0
      guard isNew || errno == EEXIST else { throw SystemError("mkdir", path) }
      made += "/\(name)"
      guard isNew else { continue }
      // Who may write in the volume may do so there.
      let directory = try Descriptor(opening: made, inRoot: root, O_RDONLY | O_DIRECTORY)
      fchmod(directory.number, info.st_mode & 0o7777)
    }
    return try Descriptor(opening: path, inRoot: root, O_RDONLY | O_DIRECTORY)
  }

  /// Mounts the part at its place.
  func mount() throws(SystemError) { try mount(open()) }

  /// The same where the volume is an image, in which nothing is made. An empty path stands for all of it.
  func mountFromImage() throws {
    let root: Descriptor = try Descriptor(opening: volume, CLINUX_OPEN_PATH | O_DIRECTORY)
    let number: Int32 = clinux_open_in_root(root.number, "./" + path, CLINUX_OPEN_PATH, 0)
    try mount(Descriptor(owning: SystemError.check(number, "open the image volume's subPath", path)))
  }

  private func mount(_ part: borrowing Descriptor) throws(SystemError) {
    var info = stat()
    guard fstat(part.number, &info) == 0 else { throw SystemError("stat", path) }
    if let slash = place.lastIndex(of: "/") { try Disk.makeDirectories(String(place[..<slash]), mode: 0o700) }
    if info.st_mode & S_IFMT == S_IFDIR {
      try Disk.makeDirectories(place, mode: 0o700)
    } else {
      try Disk.write([], to: place, isDurable: false)
    }
    try SystemError.check(
      clinux_mount(
        "/proc/self/fd/\(part.number)", place, nil, CLINUX_MOUNT_BIND | CLINUX_MOUNT_RECURSIVE, nil),
      "mount", path)
  }

  func unmount() {
    // What is mounted below goes, too, and must not go where the volume is shared with the node.
    _ = clinux_mount("none", place, nil, CLINUX_MOUNT_PRIVATE | CLINUX_MOUNT_RECURSIVE, nil)
    _ = clinux_unmount_lazily(place)
  }
}

extension VolumePart {
  var json: Value { ["volume": Value(volume), "path": Value(path), "place": Value(place)] }

  init?(_ value: Value) {
    guard let volume = value["volume"].string, let path = value["path"].string, let place = value["place"].string
    else { return nil }
    self.init(volume: volume, path: path, place: place)
  }
}
