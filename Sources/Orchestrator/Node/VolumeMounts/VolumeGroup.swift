import CLinux
import Glibc
import HostEnvironment
import Linux

/// Gives all that lies in a volume to the group that a pod names (`fsGroup`).
///
/// Containers of other pods may put links there meanwhile: what has been opened is changed, never a path.
public struct VolumeGroup: Sendable {
  var group: UInt32
  /// Whether a volume whose root is right is left as it is (`fsGroupChangePolicy: OnRootMismatch`).
  var trustsRoot: Bool

  private static let mostLevels = 500

  public init(group: UInt32, trustsRoot: Bool) {
    self.group = group
    self.trustsRoot = trustsRoot
  }

  /// kubelet's reason for the event that ``own(_:isInUse:)`` asks for.
  public static let inUseReason: String = "AlreadyMountedVolume"

  /// kubelet's reason for the event that ``warningIfSlow(volume:after:every:warn:_:)`` asks for.
  public static let slowReason: String = "VolumePermissionChangeInProgress"

  /// Runs `work` on a thread. Millions of files take minutes, so `warn` gets the reason why the pod waits.
  public static func warningIfSlow<Outcome: Sendable>(
    volume: String, after delay: Duration = .seconds(30), every interval: Duration = .seconds(60),
    warn: @escaping @Sendable (String) -> Void,
    _ work: @escaping @Sendable () throws -> Outcome
  ) async throws -> Outcome {
    let reporter: Task<Void, any Error> = Task {
      try await Task.pause(for: delay)
      while !Task.isCancelled {
        warn("fsGroup is still being applied to volume \"\(volume)\"; consider fsGroupChangePolicy: OnRootMismatch")
        try await Task.pause(for: interval)
      }
    }
    defer { reporter.cancel() }
    return try await Disk.onThread(work)
  }

  /// Leaves a `local` volume alone while another pod uses it: a database refuses a key file that its group may read.
  ///
  /// - Returns: a warning if the volume therefore keeps another group.
  public func own(_ volume: String, isInUse: Bool) throws(SystemError) -> String? {
    guard isInUse else {
      try own(volume)
      return nil
    }
    var info: stat = stat()
    guard stat(volume, &info) == 0, info.st_gid != group else { return nil }
    return "fsGroup \(group) is not applied, because another pod uses the volume, which has the group \(info.st_gid)"
  }

  public func own(_ volume: String) throws(SystemError) {
    let root = try Descriptor(opening: volume, CLINUX_OPEN_PATH)
    var info = stat()
    guard fstat(root.number, &info) == 0 else { throw SystemError("stat", volume) }
    let bits = Self.bits(info.st_mode)
    if trustsRoot, info.st_gid == group, info.st_mode & bits == bits { return }
    own(root, info, level: 0)
  }

  /// What is missing by now, or can't be changed, stays as it is. The root comes last, so it tells that all is done.
  private func own(_ file: borrowing Descriptor, _ info: stat, level: Int) {
    let place = "/proc/self/fd/\(file.number)"
    if info.st_mode & S_IFMT == S_IFDIR, level < Self.mostLevels {
      // A name needn't be UTF-8.
      for name in (try? Disk.rawNames(of: ".", in: file.number, place)) ?? [] {
        let number = openat(file.number, name, CLINUX_OPEN_PATH | O_NOFOLLOW | O_CLOEXEC)
        guard number >= 0 else { continue }
        let inner = Descriptor(owning: number)
        var info = stat()
        guard fstat(inner.number, &info) == 0 else { continue }
        if info.st_mode & S_IFMT == S_IFLNK {
          fchownat(file.number, name, uid_t.max, group, AT_SYMLINK_NOFOLLOW)
        } else {
          own(inner, info, level: level + 1)
        }
      }
    }
    chown(place, uid_t.max, group)
    chmod(place, info.st_mode & 0o7777 | Self.bits(info.st_mode))
  }

  /// Source: Kubernetes, `pkg/volume/volume_linux.go`. New files in a directory inherit its group.
  private static func bits(_ mode: mode_t) -> mode_t { mode & S_IFMT == S_IFDIR ? 0o2770 : 0o660 }
}
