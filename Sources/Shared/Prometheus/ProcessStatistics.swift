import Glibc

/// What the kernel knows of this process, for the `process_…` metrics that all Prometheus clients have.
public enum ProcessStatistics {
  /// User and system CPU time. POSIX's `clock()` counts microseconds, regardless of the kernel's tick rate.
  public static var cpuSeconds: Double { Double(clock()) / 1e6 }

  /// Seconds since 1970.
  public static let startTime: Double = Double(time(nil)) - (seconds(since: "/proc/self/stat") ?? 0)

  /// Seconds since the process started: the system's uptime minus field 22 of `stat`, which is the start time in ticks.
  private static func seconds(since path: String) -> Double? {
    guard let stat = contents(path), let uptime = contents("/proc/uptime"),
      let age = uptime.split(separator: " ").first.flatMap({ Double($0) }),
      let end = stat.lastIndex(of: ")")
    else { return nil }
    let fields = stat[end...].split(separator: " ")
    guard fields.count > 20, let ticks = Double(fields[20]) else { return nil }
    return age - ticks / Double(sysconf(Int32(_SC_CLK_TCK)))
  }

  public static var memoryBytes: (virtual: UInt64, resident: UInt64)? {
    guard let pages = contents("/proc/self/statm")?.split(separator: " "), pages.count > 1,
      let virtual = UInt64(pages[0]), let resident = UInt64(pages[1])
    else { return nil }
    let size = UInt64(getpagesize())
    return (virtual * size, resident * size)
  }

  /// The soft limit of the address space; all bits are set where there is none.
  public static var virtualMemoryLimitBytes: UInt64? { limit(RLIMIT_AS) }

  /// The soft limit of open descriptors.
  public static var descriptorLimit: UInt64? { limit(RLIMIT_NOFILE) }

  private static func limit(_ resource: __rlimit_resource) -> UInt64? {
    var limit = rlimit()
    return getrlimit(__rlimit_resource_t(resource.rawValue), &limit) == 0 ? UInt64(limit.rlim_cur) : nil
  }

  /// Bytes received and sent by all processes in this network namespace. Source: proc(5); the first `IpExt` line has
  /// the counters' names, and the second their values.
  public static var networkBytes: (received: UInt64, sent: UInt64)? {
    let lines = (contents("/proc/self/net/netstat") ?? "").split(separator: "\n").filter { $0.hasPrefix("IpExt: ") }
    guard lines.count == 2 else { return nil }
    let counts = Dictionary(
      zip(lines[0].split(separator: " "), lines[1].split(separator: " "))
    ) { first, _ in first }
    guard let received = counts["InOctets"].flatMap({ UInt64($0) }),
      let sent = counts["OutOctets"].flatMap({ UInt64($0) })
    else { return nil }
    return (received, sent)
  }

  public static var openDescriptors: UInt64? {
    guard let folder = opendir("/proc/self/fd") else { return nil }
    defer { closedir(folder) }
    var count: UInt64 = 0
    while readdir(folder) != nil { count += 1 }
    // Don't count `.`, `..` and the descriptor that `opendir` opened.
    return count > 3 ? count - 3 : 0
  }

  private static func contents(_ path: String) -> String? {
    guard let file = fopen(path, "r") else { return nil }
    defer { fclose(file) }
    var buffer = [UInt8](repeating: 0, count: 16_384)
    let count = fread(&buffer, 1, buffer.count, file)
    return String(decoding: buffer.prefix(count), as: UTF8.self)
  }
}
