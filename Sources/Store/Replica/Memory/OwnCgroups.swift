/// The cgroups whose limits hold for this process.
public enum OwnCgroups {
  /// The process's cgroup and its ancestors, in cgroup v2 (`isUnified`) and in a controller's hierarchy of v1. A container
  /// may see its own cgroup as the root of the mount, whatever path `/proc/self/cgroup` names.
  public static func directories(
    of controller: Substring, reading read: (String) -> String?
  ) -> [(path: String, isUnified: Bool)] {
    (read("/proc/self/cgroup") ?? "").split(separator: "\n").flatMap { line -> [(path: String, isUnified: Bool)] in
      let fields: [Substring] = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
      guard fields.count == 3, fields[1].isEmpty || fields[1].split(separator: ",").contains(controller) else {
        return []
      }
      var paths: [String] = [fields[1].isEmpty ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(controller)"]
      for part in fields[2].split(separator: "/") { paths.append("\(paths[paths.count - 1])/\(part)") }
      return paths.map { ($0, fields[1].isEmpty) }
    }
  }
}
