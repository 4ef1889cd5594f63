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

  /// The least `oom_score_adj` that this process may give to others. Without CAP_SYS_RESOURCE, which root lacks in many
  /// containers and virtual machines, the kernel lets nobody be safer than its parent.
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

  /// What could be used without swapping.
  public static var availableMemoryBytes: Int64 { Int64(memory("MemAvailable:") ?? 0) }

  /// Memory that nothing uses at all.
  public static var freeMemoryBytes: Int64 { Int64(memory("MemFree:") ?? 0) }
  /// Page cache that wasn't used lately.
  public static var inactiveFileBytes: Int64 { Int64(memory("Inactive(file):") ?? 0) }
  public static var cachedMemoryBytes: Int64 { Int64(memory("Cached:") ?? 0) }
  public static var anonymousMemoryBytes: Int64 { Int64(memory("AnonPages:") ?? 0) }

  /// How many processes and threads there are, and how many there may be.
  public static var tasks: (count: Int64, most: Int64)? {
    // The fourth word: how many run, and how many there are.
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

  /// The IPv4 address by which the machine reaches others: the source address of its default route, or
  /// the first of an interface that is up; nil if it has none but loopback.
  public static func address() -> String? {
    address(toward: beyondDefaultRoute)?.description ?? interfaceAddress()
  }

  /// 203.0.113.1 is reserved for documentation, so only the default route leads there.
  public static let beyondDefaultRoute = IPAddress(v4Number: 0xCB00_7101)

  /// The machine's address on the way to another. A datagram socket that is connected sends nothing, but makes the
  /// kernel choose a route.
  public static func address(toward peer: IPAddress) -> IPAddress? {
    guard !peer.isV6 else { return nil }
    let socket = socket(AF_INET, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
    guard socket >= 0 else { return nil }
    defer { close(socket) }
    var target = sockaddr_in()
    target.sin_family = sa_family_t(AF_INET)
    target.sin_port = UInt16(9).bigEndian
    target.sin_addr.s_addr = peer.v4Number.bigEndian
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    let connected = withUnsafePointer(to: &target) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { connect(socket, $0, length) }
    }
    guard connected == 0 else { return nil }
    let named = withUnsafeMutablePointer(to: &target) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { getsockname(socket, $0, &length) }
    }
    guard named == 0 else { return nil }
    return IPAddress(v4Number: UInt32(bigEndian: target.sin_addr.s_addr))
  }

  /// The IPv4 addresses of the machine, or of one of its links.
  public static func addresses(of link: String? = nil) -> [IPAddress] {
    LocalAddresses.current(of: link).map { IPAddress(v4Number: $0) }
  }

  private static func interfaceAddress() -> String? {
    var first: UnsafeMutablePointer<ifaddrs>?
    guard getifaddrs(&first) == 0 else { return nil }
    defer { freeifaddrs(first) }
    var next = first
    while let entry = next?.pointee {
      next = entry.ifa_next
      guard let address = entry.ifa_addr, Int32(address.pointee.sa_family) == AF_INET,
        entry.ifa_flags & UInt32(IFF_UP) != 0, entry.ifa_flags & UInt32(IFF_LOOPBACK) == 0
      else { continue }
      return address.withMemoryRebound(to: sockaddr_in.self, capacity: 1) {
        IPAddress(v4Number: UInt32(bigEndian: $0.pointee.sin_addr.s_addr)).description
      }
    }
    return nil
  }
}
