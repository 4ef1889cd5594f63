import CLinux
import Glibc
import KubeAPI
import Linux

/// A `local` volume whose path is a block device, for pods that need a file system. Each pod has its own mount of the
/// same file system.
///
/// A device is formatted only if it isn't in use and both its ends read as zeros. A missing signature isn't enough: the
/// device could have a damaged superblock, or hold a database's raw data.
struct DeviceMount: Sendable {
  enum Limits {
    /// The bytes that must be zero at each end. File systems, RAID, LVM, LUKS and partition tables have their
    /// signatures in this range.
    static let blankBytes: Int = 8 << 20
    /// For `mkfs` and for growing, which take minutes on large disks.
    static let format: Duration = .seconds(3_600)
  }

  let request: MountRequest
  let target: String

  /// The device's path with symlinks resolved, so that operations through two names of one device are serialized.
  var device: String { request.source["path"].string.flatMap(Disk.realPath) ?? "" }

  func mount() async throws {
    if !MountTable.isMountPoint(target) {
      let (device, type): (String, String) = (device, request.source["fsType"].string ?? "")
      guard Disk.type(device) == S_IFBLK else {
        throw MountError("\(request.source["path"].jsonString) is not a block device")
      }
      guard type.allSatisfy({ $0.isLetter || $0.isNumber }) else {
        throw MountError("\"\(type)\" is not a valid fsType")
      }
      if try await Disk.onThread({ try Self.isBlank(device) }) {
        try await format(device, as: type.isEmpty ? "ext4" : type)
      }
      // A read-only claim is enforced on the containers' mounts: another pod may write to the same file system.
      let options: String = (["defaults"] + request.mountOptions).joined(separator: ",")
      try await MountCommand.run(
        "mount", ["-t", type.isEmpty ? "auto" : type, "-o", options, device, target],
        advice: "a device that isn't blank is never formatted; run fsck, or mkfs if its content may go"
      ) { MountTable.isMountPoint(target) }
    }
    guard let group = request.fsGroup, !request.isReadOnly else { return }
    try await Disk.onThread { try VolumeGroup(group: group, trustsRoot: request.trustsRootOwner).own(target) }
  }

  private func format(_ device: String, as type: String) async throws {
    guard !request.isReadOnly, !request.mountOptions.contains(where: { $0.split(separator: ",").contains("ro") }) else {
      throw MountError("\(device) is blank, and a read-only volume is not formatted")
    }
    // As kubelet does, it reserves no blocks for root.
    try await MountCommand.run(
      "mkfs.\(type)", (type.hasPrefix("ext") ? ["-q", "-m0"] : []) + [device], timeout: Limits.format)
  }

  private static func isBlank(_ device: String) throws -> Bool {
    let descriptor: Int32 = open(device, O_RDONLY | O_EXCL | O_CLOEXEC)
    if descriptor < 0, errno == EBUSY { return false }
    guard descriptor >= 0 else { throw SystemError("open", device) }
    defer { close(descriptor) }
    let size: Int = lseek(descriptor, 0, SEEK_END)
    guard size > 0 else { throw MountError("\(device) has no medium") }
    let zeros: [UInt8] = [UInt8](repeating: 0, count: min(size, Limits.blankBytes))
    var bytes: [UInt8] = zeros
    return try [0, size - zeros.count].allSatisfy { offset in
      let count: Int = pread(descriptor, &bytes, zeros.count, offset)
      guard count == zeros.count else { throw SystemError("read", device, number: count < 0 ? errno : EIO) }
      return memcmp(bytes, zeros, count) == 0
    }
  }

  /// Grows the mounted file system to the device's size. The types' numbers are those of statfs(2).
  func grow() async throws {
    switch try await Disk.onThread({ clinux_file_system_type(target) }) {
    case 0xEF53: try await MountCommand.run("resize2fs", [device], timeout: Limits.format)
    case 0x5846_5342: try await MountCommand.run("xfs_growfs", ["-d", target], timeout: Limits.format)
    case 0x9123_683E:
      try await MountCommand.run("btrfs", ["filesystem", "resize", "max", target], timeout: Limits.format)
    default: throw MountError("only ext3, ext4, xfs and btrfs can grow")
    }
  }
}
