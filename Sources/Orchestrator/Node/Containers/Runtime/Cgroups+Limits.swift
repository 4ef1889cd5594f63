import Glibc
import KubeAPI
import KubeClient
import Linux
import Primitives

/// Limits of containers that run. New containers get theirs from crun.
extension Cgroups {
  /// Whether the controller for huge pages is there.
  public var limitsHugePages: Bool {
    Disk.exists(Self.root + "/hugetlb") || Disk.readLine(Self.root + "/cgroup.controllers")?.contains("hugetlb") == true
  }

  /// Applies the limits of huge pages to reservations too. A program then sees `mmap` fail, and can do without them,
  /// where it would get SIGBUS at the first access.
  func limitHugePageReservations(_ path: String) {
    let directory = Self.root + (self == .version2 ? "" : "/hugetlb") + path
    for name in Disk.names(in: directory) where name.hasSuffix(".rsvd.max") || name.hasSuffix(".rsvd.limit_in_bytes") {
      guard let limit = Disk.readLine(directory + "/" + name.replacing(".rsvd", with: "")) else { continue }
      try? Descriptor(opening: "\(directory)/\(name)", O_WRONLY).writeAll(Array(limit.utf8))
    }
  }

  /// Version 1's limit of memory and swap together; nil where there is none.
  func swapLimitFile(_ path: String) -> String? {
    ["\(Self.root)/memory\(path)/memory.memsw.limit_in_bytes"].first(where: Disk.exists)
  }

  /// The files below ``root`` that hold a container's limits, and what is to be in them. What isn't limited is left as
  /// it is: a limit can't be taken away.
  func settings(_ resources: ContainerConfiguration.Resources, _ path: String) -> [(file: String, value: String)] {
    var settings: [(file: String, value: String)] = []
    switch self {
    case .none: break
    case .version2:
      if let weight = resources.cpuWeight { settings.append(("\(path)/cpu.weight", "\(weight)")) }
      if let quota = resources.quotaPerPeriod {
        settings.append(("\(path)/cpu.max", "\(quota) \(resources.cpuPeriod)"))
      }
      if let bytes = resources.memoryLimitBytes { settings.append(("\(path)/memory.max", "\(bytes)")) }
    case .version1, .hybrid:
      if let shares = resources.cpuShares { settings.append(("/cpu\(path)/cpu.shares", "\(shares)")) }
      if let quota = resources.quotaPerPeriod {
        settings.append(("/cpu\(path)/cpu.cfs_period_us", "\(resources.cpuPeriod)"))
        settings.append(("/cpu\(path)/cpu.cfs_quota_us", "\(quota)"))
      }
      if let bytes = resources.memoryLimitBytes {
        settings.append(("/memory\(path)/memory.limit_in_bytes", "\(bytes)"))
      }
    }
    return settings
  }

  /// - Throws: ``RuntimeError`` where a container or its pod uses more memory than it may have, because the kernel
  ///   would kill it.
  func checkUsage(of container: ContainerRecord, in pod: SandboxRecord, fits new: ContainerConfiguration.Resources)
    throws
  {
    // The page cache may fill a limit, which must not keep a container from getting more CPU.
    let podShrinks: Bool = container.podResources.map { Self.lowersMemory($0, to: new.podSpecification) } ?? false
    let containerShrinks: Bool = Self.lowersMemory(container.resources ?? [:], to: new.specification)
    guard podShrinks || containerShrinks else { return }
    if podShrinks { try checkUsage("pod", fits: .init(limitsOf: new.podSpecification), pod.cgroupPath) }
    try checkUsage("container \"\(container.name)\"", fits: new, container.cgroupPath)
    if containerShrinks { try checkUsage("pod", fits: .init(limitsOf: new.summedLimits), pod.cgroupPath) }
  }

  /// Whether a manifest's `resources` get a first or a smaller memory limit.
  static func lowersMemory(_ old: Value, to new: Value) -> Bool {
    func bytes(_ value: Value) -> Int64 { ContainerConfiguration.Resources(limitsOf: value).memoryLimitBytes ?? .max }
    return bytes(new) < bytes(old)
  }

  private func checkUsage(_ subject: String, fits resources: ContainerConfiguration.Resources, _ path: String) throws {
    if let limit = resources.memoryLimitBytes, let used = usage(path, now: .wallClock())?.memoryBytes,
      used >= UInt64(clamping: limit)
    {
      throw RuntimeError(
        .invalidConfiguration,
        "cannot decrease memory limits: attempting to set \(subject) memory limit (\(limit)) "
          + "below current usage (\(used))")
    }
  }

  /// Gives a running container or pod other limits.
  func limit(_ path: String, to resources: ContainerConfiguration.Resources) throws {
    guard let bytes: Int64 = resources.memoryLimitBytes, let swapFile: String = swapLimitFile(path) else {
      return try write(settings(resources, path))
    }
    // The limit of memory and swap may never be below that of memory alone, so it grows first and shrinks last.
    let grows: Bool = Disk.readLine(swapFile).flatMap { Int64($0) }.map { $0 < bytes } ?? false
    if grows { try Disk.setIfPresent(swapFile, to: "\(bytes)") }
    try write(settings(resources, path))
    if !grows { try Disk.setIfPresent(swapFile, to: "\(bytes)") }
  }

  private func write(_ settings: [(file: String, value: String)]) throws {
    for (file, value) in settings {
      do {
        try Descriptor(opening: Self.root + file, O_WRONLY).writeAll(Array(value.utf8))
      } catch {
        throw RuntimeError(.system, "writing \(value) to \(Self.root + file): \(error)").caused(by: error)
      }
    }
  }
}

extension ContainerConfiguration.Resources {
  /// The CPU shares (2 to 262,144) as a weight of cgroup v2 (1 to 10,000), by kubelet's linear formula.
  var cpuWeight: Int64? { cpuShares.map { 1 + ($0 - 2) * 9_999 / 262_142 } }
}
