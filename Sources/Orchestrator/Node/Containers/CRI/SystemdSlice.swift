import Linux

/// A cgroup under the systemd driver. Its limits are set through systemd, which would overwrite the files.
struct SystemdSlice: Sendable {
  /// Below ``Cgroups/root``.
  let path: String

  /// `/martlet/pod1-2` becomes `/martlet.slice/martlet-pod1_2.slice`: a dash means nesting. Source: systemd.slice(5).
  init(for cgroup: String) {
    let names = cgroup.split(separator: "/").map { $0.replacing("-", with: "_") }
    path = names.indices.map { "/\(names[...$0].joined(separator: "-")).slice" }.joined()
  }

  /// Nil for a path of the cgroupfs driver.
  init?(path: String) {
    guard path.hasSuffix(".slice") else { return nil }
    self.path = path
  }

  private var unit: String { String(path.split(separator: "/").last ?? "") }

  /// An empty value lifts a limit.
  static func properties(_ resources: ContainerConfiguration.Resources?, pids: Int64?, _ cgroups: Cgroups) -> [String] {
    let tasks = "TasksMax=" + (pids.map { "\(min($0, 4 << 20))" } ?? "infinity")
    guard let resources else { return [tasks] }
    // On cgroup v1, systemd converts a weight of 100 to 1024 shares.
    let weight: Int64? = cgroups == .version2 ? resources.cpuWeight : resources.cpuShares.map { $0 * 100 / 1_024 }
    let period: [String] = resources.cpuPeriod == 100_000 ? [] : ["CPUQuotaPeriodSec=\(resources.cpuPeriod)us"]
    return [
      "CPUWeight=" + (weight.map { "\(max(1, min($0, 10_000)))" } ?? ""),
      "CPUQuota=" + (resources.cpuQuota.map { "\($0 / 1_000).\($0 % 1_000 / 100)%" } ?? ""),
      "MemoryMax=" + (resources.memoryLimitBytes?.description ?? "infinity"),
      tasks,
    ] + period
  }

  /// Sets the slice's limits. If `resources` is nil, only the limit on pids changes. Blocks.
  func limit(to resources: ContainerConfiguration.Resources?, pids: Int64?, _ cgroups: Cgroups) throws {
    let properties = Self.properties(resources, pids: pids, cgroups)
    do { try SystemProgram("systemctl").run(["set-property", "--runtime", "--", unit] + properties) } catch {
      throw RuntimeError(.system, "cannot set the limits of \(unit): \(error)")
    }
  }

  /// Where `set-property --runtime` keeps its settings, also beyond the unit's end.
  var settingsDirectory: String { "/run/systemd/system.control/\(unit).d" }

  func remove() {
    try? SystemProgram("systemctl").run(["stop", "--", unit])
    try? Disk.removeTree(settingsDirectory)
  }

  func removeIfEmpty(_ cgroups: Cgroups) {
    let hasChildren = cgroups.directories(path).contains { directory in
      Disk.names(in: directory).contains { Disk.kind("\(directory)/\($0)") == .directory }
    }
    if !hasChildren { remove() }
  }
}
