import CLinux
import Glibc
import KubeAPI
import Linux
import Primitives

/// A `local` volume whose path is a block device, for pods that need a file system. Each pod has its own mount of the
/// same file system.
///
/// A device is formatted only if it isn't in use and both its ends read as zeros. A missing signature isn't enough: the
/// device could have a damaged superblock, or hold a database's raw data. A StorageClass may accept that risk.
struct DeviceMount: Sendable {
  enum Limits {
    /// The bytes that must be zero at each end. File systems, RAID, LVM, LUKS and partition tables have their
    /// signatures in this range.
    static let blankBytes: Int = 8 << 20
    /// For `mkfs`, `fsck` and growing, which take minutes on large disks.
    static let format: Duration = .seconds(3_600)
  }

  /// The annotation by which a StorageClass lets a device be formatted if `blkid` recognizes nothing on it.
  static let formatKey: String = "martlet.io/format-unrecognized-devices"

  let request: MountRequest
  let target: String

  /// The device's path with symlinks resolved, so that operations through two names of one device are serialized.
  var device: String { request.source["path"].string.flatMap(Disk.realPath) ?? "" }

  private var isReadOnly: Bool {
    request.isReadOnly || request.mountOptions.contains { $0.split(atByte: ",").contains("ro") }
  }

  func mount(formatsUnrecognized: @Sendable () async throws -> Bool) async throws {
    if MountTable.isMountPoint(target) { return }
    let (device, type): (String, String) = (device, request.source["fsType"].string ?? "")
    guard Disk.type(device) == S_IFBLK else {
      throw MountError("\(request.source["path"].jsonString) is not a block device")
    }
    guard type.allSatisfy({ $0.isLetter || $0.isNumber }) else { throw MountError("\"\(type)\" is not a valid fsType") }
    let state: State = try await Disk.onThread { try Self.state(of: device) }
    var needsFormat: Bool = state == .blank
    // `blkid` exits with 2 if it finds no signature. Its absence or any other failure leaves the device as it is.
    if state == .written, (try? await MountCommand.run("blkid", ["-p", device], accepts: { $0 == 2 })) != nil {
      needsFormat = try await formatsUnrecognized()
    }
    if needsFormat {
      try await format(device, as: type.isEmpty ? "ext4" : type)
    } else if state == .written, !isReadOnly {
      try await check(device, "-a")
    }
    do { try await attach(device, type, isWritable: !isReadOnly) } catch  where state == .inUse {
      // All mounts of a file system must agree on whether it is writable. Containers' mounts enforce a read-only claim.
      if isReadOnly { return try await attach(device, type, isWritable: true) }
      try await check(device, "-n")
      try await attach(device, type, isWritable: false)
      do { try await MountCommand.run("mount", ["-o", "remount,rw", target]) } catch {
        _ = clinux_unmount_lazily(target)
        throw error
      }
    }
  }

  private func attach(_ device: String, _ type: String, isWritable: Bool) async throws {
    let options: String = (["defaults"] + request.mountOptions).joined(separator: ",")
    // Without `-w`, `mount` would fall back to a read-only mount.
    try await MountCommand.run(
      "mount", ["-t", type.isEmpty ? "auto" : type, "-o", options, isWritable ? "-w" : "-r", device, target],
      advice: "a device that isn't blank is formatted only if its StorageClass has the annotation \(Self.formatKey); "
        + "run fsck, or mkfs if its content may go",
      hasEffect: { MountTable.isMountPoint(target) })
  }

  /// Fails if the file system is left with errors, which bit 4 of the exit status reports. Like kubelet, this accepts a
  /// file system that the machine has no checker for.
  private func check(_ device: String, _ mode: String) async throws {
    guard Executable.find("fsck") != nil else { return }
    try await MountCommand.run(
      "fsck", [mode, device], timeout: Limits.format, advice: "writing to it could destroy files; repair it with fsck",
      accepts: { (0..<128).contains($0) && $0 & 4 == 0 })
  }

  private func format(_ device: String, as type: String) async throws {
    guard !isReadOnly else { throw MountError("\(device) is blank, and a read-only volume is not formatted") }
    // As kubelet does, it reserves no blocks for root.
    try await MountCommand.run(
      "mkfs.\(type)", (type.hasPrefix("ext") ? ["-q", "-m0"] : []) + [device], timeout: Limits.format)
  }

  private enum State { case inUse, blank, written }

  private static func state(of device: String) throws -> State {
    let descriptor: Int32 = open(device, O_RDONLY | O_EXCL | O_CLOEXEC)
    if descriptor < 0, errno == EBUSY { return .inUse }
    guard descriptor >= 0 else { throw SystemError("open", device) }
    defer { close(descriptor) }
    let size: Int = lseek(descriptor, 0, SEEK_END)
    guard size > 0 else { throw MountError("\(device) has no medium") }
    let zeros: [UInt8] = [UInt8](repeating: 0, count: min(size, Limits.blankBytes))
    var bytes: [UInt8] = zeros
    let isBlank: Bool = try [0, size - zeros.count].allSatisfy { offset in
      let count: Int = pread(descriptor, &bytes, zeros.count, offset)
      guard count == zeros.count else { throw SystemError("read", device, number: count < 0 ? errno : EIO) }
      return memcmp(bytes, zeros, count) == 0
    }
    return isBlank ? .blank : .written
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
