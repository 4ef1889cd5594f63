import Glibc
import Primitives

/// Facts about the machine that don't change while it runs.
public enum Machine {
  /// In Go's spelling, as images and nodes are labelled.
  public static var architecture: String {
    #if arch(x86_64)
      "amd64"
    #elseif arch(arm64)
      "arm64"
    #elseif arch(arm)
      "arm"
    #elseif arch(i386)
      "386"
    #elseif arch(riscv64)
      "riscv64"
    #else
      "unknown"
    #endif
  }

  /// This process's capabilities, a bit each.
  public static let heldCapabilities: UInt64 = {
    let status = String(decoding: (try? Disk.read("/proc/self/status", limit: 64 << 10)) ?? [], as: UTF8.self)
    let field = "CapPrm:"
    let line = status.split(separator: "\n").first { $0.hasPrefix(field) }
    return line.flatMap { UInt64(String($0.dropFirst(field.count)).trimmingSpace, radix: 16) } ?? .max
  }()

  /// The lowest `oom_score_adj` that this process may give to other processes. Without CAP_SYS_RESOURCE, which root
  /// lacks in many containers and virtual machines, the kernel doesn't let a child have a lower value than its parent.
  public static let leastOOMScoreAdjustment: Int64 = {
    let resources: UInt64 = 1 << 24
    if heldCapabilities & resources != 0 { return -1_000 }
    return Disk.readLine("/proc/self/oom_score_adj").flatMap { Int64($0) } ?? 0
  }()

  /// Differs after each boot: process ids of another boot mean nothing.
  public static var bootID: String { Disk.readLine("/proc/sys/kernel/random/boot_id") ?? "" }
}

extension Machine {
  /// How many processors the machine has online.
  public static var processors: Int { max(1, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN)))) }

  /// The machine's memory.
  public static var memoryBytes: Int64 { Int64(memory("MemTotal:") ?? 0) }

  /// Memory that could be used without swapping.
  public static var availableMemoryBytes: Int64 { Int64(memory("MemAvailable:") ?? 0) }

  /// Memory that nothing uses at all.
  public static var freeMemoryBytes: Int64 { Int64(memory("MemFree:") ?? 0) }
  /// Page cache that wasn't used lately.
  public static var inactiveFileBytes: Int64 { Int64(memory("Inactive(file):") ?? 0) }
  public static var cachedMemoryBytes: Int64 { Int64(memory("Cached:") ?? 0) }
  public static var anonymousMemoryBytes: Int64 { Int64(memory("AnonPages:") ?? 0) }

  /// How many processes and threads there are, and how many there may be.
  public static var tasks: (count: Int64, most: Int64)? {
    // The fourth field is `running/total`.
    let word = Disk.readLine("/proc/loadavg")?.split(separator: " ").dropFirst(3).first
    let limits = ["pid_max", "threads-max"].compactMap { Disk.readLine("/proc/sys/kernel/\($0)").flatMap { Int64($0) } }
    guard let count = word?.split(separator: "/").last.flatMap({ Int64($0) }), let most = limits.min() else {
      return nil
    }
    return (count, most)
  }

  /// A field of /proc/meminfo in bytes.
  private static func memory(_ field: String) -> Int? {
    guard let bytes = try? Disk.read("/proc/meminfo", limit: 64 << 10) else { return nil }
    for line in String(decoding: bytes, as: UTF8.self).split(separator: "\n") {
      let words = line.split(separator: " ")
      if words.count >= 2, words[0] == field { return Int(words[1]).map { $0 * 1024 } }
    }
    return nil
  }
}

extension Machine {
  public static var hostname: String {
    var buffer = [CChar](repeating: 0, count: 256)
    guard gethostname(&buffer, buffer.count - 1) == 0 else { return "localhost" }
    return String(decoding: buffer.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
  }

  /// The address by which the machine reaches others: the source address of its default route, or the first of an
  /// interface that is up. IPv4 is preferred. Nil if it has none but loopback.
  public static func address() -> String? {
    let routed = address(toward: beyondDefaultRoute) ?? address(toward: beyondDefaultRouteV6)
    return (routed ?? LocalAddresses.all().first { $0.isUp && $0.interface != "lo" }?.address)?.description
  }

  /// 203.0.113.1 is reserved for documentation, so only the default route leads there.
  public static let beyondDefaultRoute = IPAddress(v4Number: 0xCB00_7101)
  /// 2001:db8:ffff::1, likewise.
  public static let beyondDefaultRouteV6: IPAddress = IPAddress(0x2001_0DB8_FFFF << 80 | 1, isV6: true)

  /// The local source address for packets to `peer`. Connecting a datagram socket sends nothing, but makes the kernel
  /// choose a route.
  public static func address(toward peer: IPAddress) -> IPAddress? {
    let socket = socket(peer.socketFamily, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
    guard socket >= 0 else { return nil }
    defer { close(socket) }
    return peer.withSocketAddress(port: 9) { target, size in
      var length = size
      guard connect(socket, target, length) == 0, getsockname(socket, target, &length) == 0 else { return nil }
      return IPAddress(socketAddress: target).flatMap { $0.isV6 && $0.isLinkLocal ? nil : $0 }
    }
  }

  /// The addresses of the machine, or of one of its links. See ``LocalAddresses/all()``.
  public static func addresses(of link: String? = nil) -> [IPAddress] {
    LocalAddresses.all().filter { link == nil || $0.interface == link }.map(\.address)
  }
}
