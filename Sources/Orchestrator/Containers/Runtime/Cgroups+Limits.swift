import Glibc
import KubeClient
import Linux
import Primitives

/// Limits of containers that run. New containers get theirs from crun.
extension Cgroups {
  /// The files below ``root`` that hold a container's limits, and what is to be in them. What isn't limited is left as
  /// it is: a limit can't be taken away.
  func settings(_ resources: ContainerConfiguration.Resources, _ path: String) -> [(file: String, value: String)] {
    var settings: [(file: String, value: String)] = []
    switch self {
    case .none: break
    case .version2:
      if let shares = resources.cpuShares {
        // Shares are 2 through 262,144, weights 1 through 10,000; so does crun.
        settings.append(("\(path)/cpu.weight", "\(1 + (shares - 2) * 9_999 / 262_142)"))
      }
      if let quota = resources.cpuQuota { settings.append(("\(path)/cpu.max", "\(quota) 100000")) }
      if let bytes = resources.memoryLimitBytes { settings.append(("\(path)/memory.max", "\(bytes)")) }
    case .version1, .hybrid:
      if let shares = resources.cpuShares { settings.append(("/cpu\(path)/cpu.shares", "\(shares)")) }
      if let quota = resources.cpuQuota { settings.append(("/cpu\(path)/cpu.cfs_quota_us", "\(quota)")) }
      if let bytes = resources.memoryLimitBytes {
        settings.append(("/memory\(path)/memory.limit_in_bytes", "\(bytes)"))
      }
    }
    return settings
  }

  /// Gives a running container other limits.
  ///
  /// - Throws: ``RuntimeError`` where it uses more memory than it may have, because the kernel would kill it.
  func limit(_ name: String, to resources: ContainerConfiguration.Resources, _ path: String) throws {
    if let limit = resources.memoryLimitBytes, let used = usage(path, now: .wallClock())?.memoryBytes,
      used >= UInt64(clamping: limit)
    {
      throw RuntimeError(
        .invalidConfiguration,
        "cannot decrease memory limits: attempting to set container \"\(name)\" memory limit (\(limit)) "
          + "below current usage (\(used))")
    }
    for (file, value) in settings(resources, path) {
      do {
        try Descriptor(opening: Self.root + file, O_WRONLY).writeAll(Array(value.utf8))
      } catch {
        throw RuntimeError(.system, "writing \(value) to \(Self.root + file): \(error)").caused(by: error)
      }
    }
  }
}
