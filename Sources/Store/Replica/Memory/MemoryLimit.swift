/// The most memory that this process can get, and the source of that limit.
public struct MemoryLimit: Sendable, Equatable {
  public var bytes: Int
  /// The file that names the limit.
  public var source: String

  /// The lowest of the machine's memory and the limits of the process's cgroup and its ancestors, in cgroup v1 or v2.
  ///
  /// - Parameter read: the text of a file; nil if there is none.
  public static func find(reading read: (String) -> String?) -> MemoryLimit? {
    var limits: [MemoryLimit] = []
    for line in lines(read("/proc/meminfo")) where line.hasPrefix("MemTotal:") {
      guard let kibibytes = line.split(separator: " ").lazy.compactMap({ Int($0) }).first else { continue }
      limits.append(MemoryLimit(bytes: kibibytes << 10, source: "/proc/meminfo"))
    }
    for path in OwnCgroups.directories(of: "memory", reading: read).flatMap(limitFiles) {
      // "max" is no limit.
      guard let bytes = lines(read(path)).first.flatMap({ Int($0) }), bytes > 0 else { continue }
      limits.append(MemoryLimit(bytes: bytes, source: path))
    }
    return limits.min { $0.bytes < $1.bytes }
  }

  private static func limitFiles(_ cgroup: (path: String, isUnified: Bool)) -> [String] {
    (cgroup.isUnified ? ["memory.max", "memory.high"] : ["memory.limit_in_bytes"]).map { "\(cgroup.path)/\($0)" }
  }

  private static func lines(_ text: String?) -> [Substring] { text?.split(separator: "\n") ?? [] }
}
