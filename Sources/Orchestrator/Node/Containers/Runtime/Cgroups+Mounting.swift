import CLinux
import Glibc
import Linux

/// Support for machines on which `/sys/fs/cgroup` doesn't show the kernel's hierarchies. `ip netns exec` mounts a fresh
/// `/sys`, in which that directory is empty.
extension Cgroups {
  /// A hierarchy of the kernel, and how it is mounted.
  struct Hierarchy: Equatable {
    /// Its directory below ``Cgroups/root``.
    var name: String
    var type: String
    var options: String
  }

  /// Detects the machine's cgroup layout, after mounting the hierarchies if they are missing. Each hierarchy exists
  /// only once in the kernel, so every mount of it shows the same cgroups.
  static func detectOrMount() -> Cgroups {
    // Several nodes may start at once in one mount namespace.
    let lock = open("/sys/fs", O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    defer { if lock >= 0 { close(lock) } }
    flock(lock, LOCK_EX)
    let hierarchies = hierarchies(in: Disk.readLine("/proc/self/cgroup") ?? "")
    let hasVersion1 = hierarchies.contains { $0.options.split(separator: ",").contains("memory") }
    // A controller is in one hierarchy only: version 2 has no limits where version 1 has the controllers.
    let isWrongVersion = hasVersion1 && clinux_file_system_type(root) == CLINUX_FILE_SYSTEM_CGROUP2
    guard Disk.names(in: root).isEmpty || isWrongVersion else { return detect() }
    // systemd keeps its units in that mount, and could start none if it were covered.
    if isWrongVersion, Disk.exists(root + "/init.scope"), Disk.exists("/run/systemd/system") { return .none }
    let flags = CLINUX_MOUNT_NOSUID | CLINUX_MOUNT_NODEV | CLINUX_MOUNT_NOEXEC
    guard hasVersion1 else {
      _ = clinux_mount("cgroup2", root, "cgroup2", flags, nil)
      return detect()
    }
    guard clinux_mount("tmpfs", root, "tmpfs", flags, "mode=755") == 0 else { return isWrongVersion ? .none : detect() }
    for hierarchy in hierarchies {
      let place = "\(root)/\(hierarchy.name)"
      mkdir(place, 0o755)
      guard clinux_mount(hierarchy.type, place, hierarchy.type, flags, hierarchy.options) == 0 else {
        rmdir(place)
        continue
      }
      // `cpu` and `cpuacct` lead to `cpu,cpuacct`.
      for name in hierarchy.name.split(separator: ",") where name != hierarchy.name {
        _ = symlink(hierarchy.name, "\(root)/\(name)")
      }
    }
    return detect()
  }

  /// The hierarchies of a machine with version 1, from lines such as `4:cpu,cpuacct:/path`. Source: cgroups(7).
  static func hierarchies(in text: String) -> [Hierarchy] {
    text.split(separator: "\n").compactMap { line in
      let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
      guard fields.count == 3 else { return nil }
      let controllers = String(fields[1])
      if controllers.isEmpty { return Hierarchy(name: "unified", type: "cgroup2", options: "") }
      guard controllers.hasPrefix("name=") else {
        return Hierarchy(name: controllers, type: "cgroup", options: controllers)
      }
      return Hierarchy(name: String(controllers.dropFirst(5)), type: "cgroup", options: "none," + controllers)
    }
  }

  /// Makes the cgroups look as crun wants them. For a process with a mount namespace of its own.
  func prepareForCrun() {
    switch self {
    case .hybrid:
      // A pod may share `/sys/fs` with the node, as Calico's does. The node keeps its mount.
      _ = clinux_mount("none", Self.root, nil, CLINUX_MOUNT_PRIVATE, nil)
      _ = clinux_unmount_lazily(Self.root + "/unified")
    // crun checks the cgroup root even with cgroups disabled, and fails unless it is a cgroup file system or a tmpfs.
    case .none where Disk.names(in: Self.root).isEmpty: _ = clinux_mount("tmpfs", Self.root, "tmpfs", 0, "mode=755")
    case .none, .version1, .version2: break
    }
  }
}
