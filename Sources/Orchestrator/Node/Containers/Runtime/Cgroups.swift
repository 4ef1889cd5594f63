import CLinux
import Glibc
import Linux

/// How the machine's cgroups are mounted, and what to do with a pod's.
///
/// Three arrangements exist: version 2 alone; version 1, one hierarchy per controller; and *hybrid*,
/// version 1 with an empty version 2 hierarchy at `unified`, which crun refuses ("cgroups in hybrid mode
/// not supported") although it needs nothing of it. Where that is so, each shim unmounts `unified` in
/// its private mount namespace, and crun sees plain version 1.
public enum Cgroups: String, Sendable {
  case version2
  case version1
  case hybrid
  /// No cgroups, or none that can be written: only containers without limits run.
  case none

  static let root = "/sys/fs/cgroup"

  /// Looks at the machine.
  public static func detect() -> Cgroups {
    let type = clinux_file_system_type(root)
    if type == CLINUX_FILE_SYSTEM_CGROUP2 {
      return access(root, W_OK) == 0 ? .version2 : .none
    }
    guard type == CLINUX_FILE_SYSTEM_TMPFS, access(root + "/memory", W_OK) == 0 else {
      return .none
    }
    return clinux_file_system_type(root + "/unified") == CLINUX_FILE_SYSTEM_CGROUP2
      ? .hybrid : .version1
  }

  /// The directories of one cgroup in all hierarchies that have it.
  func directories(_ path: String) -> [String] {
    switch self {
    case .none: []
    case .version2: [Self.root + path]
    case .version1, .hybrid: Disk.names(in: Self.root).map { "\(Self.root)/\($0)\(path)" }
    }
  }

  /// How many processes of the cgroup the kernel has killed for lack of memory. Must be read before the
  /// cgroup is removed, and is the only proof: exit code 137 alone may be anybody's SIGKILL.
  func outOfMemoryKills(_ path: String) -> Int {
    let file: String
    switch self {
    case .none: return 0
    case .version2: file = Self.root + path + "/memory.events"
    case .version1, .hybrid: file = Self.root + "/memory" + path + "/memory.oom_control"
    }
    guard let bytes = try? Disk.read(file, limit: 4_096) else { return 0 }
    for line in String(decoding: bytes, as: UTF8.self).split(separator: "\n") {
      let words = line.split(separator: " ")
      if words.count == 2, words[0] == "oom_kill" { return Int(words[1]) ?? 0 }
    }
    return 0
  }

  /// Has the kernel end all processes of the cgroup where it ends one for lack of memory, as Kubernetes does: the others
  /// would go on with half of a program, which nobody starts again. Version 1 can't do that.
  func endTogether(_ path: String) throws(SystemError) {
    guard self == .version2 else { return }
    // There is no such file without the memory controller.
    try Disk.setIfPresent(Self.root + path + "/memory.oom.group", to: "1")
  }

  /// Keeps a container out of the machine's swap, as Kubernetes does: there its limit would not hold.
  func forbidSwap(_ path: String) throws(SystemError) {
    guard self == .version2 else { return }
    // There is no such file where there is no swap.
    try Disk.setIfPresent(Self.root + path + "/memory.swap.max", to: "0")
  }

  /// Counts a new container's CPU time where `cpuacct` is a hierarchy of its own, which crun joins only since 0.19.
  func countCPUTime(_ path: String, pid: pid_t) {
    let directory: String = Self.root + "/cpuacct" + path
    guard self == .version1 || self == .hybrid, !Disk.exists(directory), Disk.exists(Self.root + "/cpuacct/tasks")
    else { return }
    try? Disk.makeDirectories(directory)
    try? Disk.setIfPresent(directory + "/cgroup.procs", to: "\(pid)")
  }

  /// Kills every process in the cgroup and those below it. The last resort, where no shim is left to ask.
  func killAll(_ path: String) {
    for directory in directories(path) { Self.killTree(directory) }
  }

  static func killTree(_ directory: String) {
    // Below an unmounted `unified`, `cgroup.procs` is a plain file of crun's, whose pid may be anybody's by now.
    guard clinux_file_system_type(directory) != CLINUX_FILE_SYSTEM_TMPFS else { return }
    for name in Disk.names(in: directory) where Disk.kind("\(directory)/\(name)") == .directory {
      killTree("\(directory)/\(name)")
    }
    guard let bytes = try? Disk.read(directory + "/cgroup.procs") else { return }
    for line in String(decoding: bytes, as: UTF8.self).split(separator: "\n") {
      // Zero stands for a process outside of our own process namespace.
      if let pid = pid_t(line), pid > 1 { kill(pid, SIGKILL) }
    }
  }

  /// Removes the cgroup and empty ones below it, in all hierarchies; ones in use stay.
  func remove(_ path: String) {
    for directory in directories(path) { Self.removeTree(directory) }
  }

  /// Removes the pods' common cgroup where no pod is left in it.
  public func removeRootIfEmpty(_ path: String) {
    for directory in directories("\(path)/\(Self.shims)") + directories(path) { rmdir(directory) }
  }

  /// The name of the shims' cgroup, beside the pods'. In its pod's a shim would starve with it.
  static let shims = "shims"

  /// Moves a process to the shims. Whoever ends all processes of the agent's cgroup then leaves the pods alone.
  func join(shimsBeside pod: String, pid: pid_t) {
    guard let slash = pod.lastIndex(of: "/") else { return }
    // A new cpuset has no processors, and takes no process.
    for directory in directories("\(pod[..<slash])/\(Self.shims)") where !directory.hasPrefix(Self.root + "/cpuset/") {
      // The end of another pod may remove the empty cgroup in between.
      for _ in 0..<3 {
        try? Disk.makeDirectories(directory)
        let list = directory + "/cgroup.procs"
        if (try? Descriptor(opening: list, O_WRONLY).writeAll(Array("\(pid)".utf8))) != nil { break }
      }
    }
  }

  private static func removeTree(_ directory: String) {
    guard Disk.kind(directory) == .directory else { return }
    for name in Disk.names(in: directory) where Disk.kind("\(directory)/\(name)") == .directory {
      removeTree("\(directory)/\(name)")
    }
    // Where a shim has unmounted `unified`, crun writes a mere file into the directory below.
    unlink(directory + "/cgroup.procs")
    rmdir(directory)
  }
}
