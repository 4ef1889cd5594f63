import Glibc
import Images
import KubeAPI
import Linux
import Primitives

/// The directories that an image declares as `VOLUME`. Each container gets a copy of its own, which it can write even
/// where its root is read-only, and which goes with it.
enum ImageVolumes {
  /// The maximum number of volumes of one image.
  static let limit = 64
  /// The key in `shim.json` by which a shim declares that it fills these volumes. A shim of an earlier release would
  /// leave them empty, so they would hide the image's files.
  static let shimFeature = "imageVolumes"

  /// The paths of the volumes that a container gets, parents first. A path is left out if the pod has its own mount at
  /// that path or above it.
  ///
  /// - Parameter declared: `Volumes` of the image's configuration.
  static func paths(declared: Value, mounts: [ContainerConfiguration.Mount]) throws -> [String] {
    func names(_ path: String) -> [String] {
      var names: [String] = []
      for name in path.pathSegments where name != "." {
        if name == ".." { _ = names.popLast() } else { names.append(name) }
      }
      return names
    }
    let taken = (mounts.map(\.target) + ["/proc", "/sys", "/dev"]).map(names)
    let wanted = declared.members.map { names($0.key) }.filter { path in
      !path.isEmpty && !taken.contains { path.starts(with: $0) }
    }
    guard wanted.count <= limit else {
      throw RuntimeError(.invalidConfiguration, "the image declares more than \(limit) volumes")
    }
    return Set(wanted.map { "/" + $0.joined(separator: "/") }).sorted()
  }

  /// Where the volume of that number lies on the node.
  static func directory(_ index: Int, in container: String) -> String {
    "\(SandboxFiles.imageVolumes(container))/\(index)"
  }

  /// Copies what the image has at these paths, with owners and modes. The container's root must be mounted.
  static func fill(_ paths: [String], in container: String, firstHostID: uid_t = 0) throws {
    guard !paths.isEmpty else { return }
    let user = try Disk.readJSON(container + "/config.json")["process"]["user"]
    let root = try Descriptor(opening: container + "/rootfs", O_RDONLY | O_DIRECTORY)
    for (index, path) in paths.enumerated() {
      let place = directory(index, in: container)
      try Disk.makeDirectories(place, mode: 0o755)
      do {
        // The image's links are followed inside of the image.
        let source = try Descriptor(opening: path, inRoot: root, O_RDONLY | O_DIRECTORY)
        try copy("/proc/\(getpid())/fd/\(source.number)/.", to: place, volume: path, log: container + "/cp.log")
        _ = source.number
      } catch let error as SystemError where error.number == ENOENT {
        // An image needn't have the directory.
        if firstHostID != 0, chown(place, firstHostID, firstHostID) != 0 { throw SystemError("chown", place) }
      }
      try makeWritable(place, for: user, offset: firstHostID)
    }
  }

  private static func copy(_ source: String, to place: String, volume: String, log: String) throws {
    guard let path = Executable.find("cp") else { throw RuntimeError(.unavailable, "cp is not installed") }
    let errors = try Descriptor(opening: log, O_WRONLY | O_CREAT | O_TRUNC)
    var program = ChildProcess(path, ["-a", source, place])
    program.error = errors.number
    let status = ChildProcess.wait(for: try program.start())
    _ = errors.number
    guard status != 0 else { return }
    let reason = Disk.readLine(log)?.split(separator: "\n").last ?? "cp failed"
    throw RuntimeError(.startFailed, "filling the image's volume \(volume): \(reason)")
  }

  /// Makes the container's user the directory's owner, unless that user can already write to it.
  private static func makeWritable(_ place: String, for user: Value, offset: uid_t) throws(SystemError) {
    guard let id = user["uid"].integer.flatMap({ uid_t(exactly: $0 + Int64(offset)) }), id != 0 else { return }
    var info = stat()
    guard stat(place, &info) == 0 else { throw SystemError("stat", place) }
    let isMember = user["additionalGids"].elements.contains { $0.integer == Int64(info.st_gid) - Int64(offset) }
    let needed: mode_t = info.st_uid == id ? 0o300 : isMember ? 0o030 : 0o003
    if info.st_mode & needed == needed { return }
    guard chown(place, id, info.st_gid) == 0, chmod(place, info.st_mode & 0o7777 | 0o700) == 0 else {
      throw SystemError("chown", place)
    }
  }
}
