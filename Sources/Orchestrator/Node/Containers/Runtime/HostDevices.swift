import Glibc
import KubeAPI
import Linux

/// The machine's devices, which privileged containers find in their `/dev`.
enum HostDevices {
  /// What a container has of its own there.
  private static let own: Set<String> = ["console", "fd", "mqueue", "pts", "shm"]

  /// As `linux.devices` of an OCI configuration has them.
  static func list(in directory: String = "/dev") -> [Value] {
    Disk.names(in: directory).flatMap { name -> [Value] in
      let path = "\(directory)/\(name)"
      var info = stat()
      guard !own.contains(name), lstat(path, &info) == 0 else { return [] }
      if info.st_mode & S_IFMT == S_IFDIR { return list(in: path) }
      return [entry(info, at: path)].compactMap { $0 }
    }
  }

  /// The device nodes that a container is given, at the paths where it sees them.
  static func resolve(_ device: ContainerConfiguration.Device) throws -> [Value] {
    var info = stat()
    guard stat(device.hostPath, &info) == 0 else { throw SystemError("find the device", device.hostPath) }
    let path = device.containerPath.isEmpty ? device.hostPath : device.containerPath
    if let entry = entry(info, at: path) { return [entry] }
    let found = list(in: device.hostPath)
    guard !found.isEmpty else { throw RuntimeError(.invalidConfiguration, "\(device.hostPath) is not a device node") }
    return found.map { entry in
      var entry = entry
      entry["path"] = Value(path + String((entry["path"].string ?? "").dropFirst(device.hostPath.count)))
      return entry
    }
  }

  private static func entry(_ info: stat, at path: String) -> Value? {
    guard let type = [S_IFCHR: "c", S_IFBLK: "b"][info.st_mode & S_IFMT] else { return nil }
    let (major, minor) = numbers(UInt64(info.st_rdev))
    return [
      "path": Value(path), "type": Value(type), "major": Value(major), "minor": Value(minor),
      "fileMode": Value(Int(info.st_mode & 0o7777)), "uid": Value(Int(info.st_uid)), "gid": Value(Int(info.st_gid)),
    ]
  }

  /// Source: makedev(3); the kernel's encoding keeps the first 8 bits of the minor number apart from the rest.
  static func numbers(_ device: UInt64) -> (major: Int, minor: Int) {
    let (majorMask, minorMask): (UInt64, UInt64) = (0xFFF, 0xFF)
    let major: UInt64 = ((device >> 8) & majorMask) | ((device >> 32) & ~majorMask)
    let minor: UInt64 = (device & minorMask) | ((device >> 12) & ~minorMask)
    return (Int(major), Int(UInt32(truncatingIfNeeded: minor)))
  }
}
