import Linux

/// A container's cgroup statistics other than CPU time and memory: limits, throttling, disks.
///
/// Source: Linux, "Control Group v2"; "CFS Bandwidth Control"; "Block IO Controller".
public struct ContainerDetail: Sendable, Equatable {
  /// What went to and from one block device.
  public struct Traffic: Sendable, Equatable {
    public var reads: UInt64 = 0
    public var writes: UInt64 = 0
    public var readBytes: UInt64 = 0
    public var writtenBytes: UInt64 = 0

    public init(reads: UInt64 = 0, writes: UInt64 = 0, readBytes: UInt64 = 0, writtenBytes: UInt64 = 0) {
      (self.reads, self.writes, self.readBytes, self.writtenBytes) = (reads, writes, readBytes, writtenBytes)
    }
  }

  /// Microseconds of CPU in each period; nil without a limit.
  public var cpuQuota: UInt64?
  public var cpuPeriod: UInt64 = 100_000
  /// Nil without a limit.
  public var memoryLimitBytes: UInt64?
  /// The CFS periods in which the container was runnable, and the periods in which it was throttled.
  public var periods: UInt64 = 0
  public var throttledPeriods: UInt64 = 0
  public var throttledNanoseconds: UInt64 = 0
  public var outOfMemoryKills = 0
  /// By the device's path.
  public var disks: [String: Traffic] = [:]

  /// Version 2's `io.stat`, by the device's numbers: `254:0 rbytes=1 wbytes=2 rios=3 wios=4 …`.
  static func disks(statistics: String) -> [String: Traffic] {
    var disks: [String: Traffic] = [:]
    for words in statistics.split(separator: "\n").map({ $0.split(separator: " ") }) {
      func number(_ name: String) -> UInt64 {
        words.first { $0.hasPrefix(name) }.flatMap { UInt64($0.dropFirst(name.count)) } ?? 0
      }
      guard let device = words.first else { continue }
      disks[String(device)] = Traffic(
        reads: number("rios="), writes: number("wios="), readBytes: number("rbytes="), writtenBytes: number("wbytes="))
    }
    return disks
  }

  /// The same from version 1's two files, with lines such as `254:0 Read 1`.
  static func disks(operations: String, bytes: String) -> [String: Traffic] {
    var disks: [String: Traffic] = [:]
    func read(_ text: String, _ fields: [Substring: WritableKeyPath<Traffic, UInt64>]) {
      for words in text.split(separator: "\n").map({ $0.split(separator: " ") }) where words.count == 3 {
        guard let field = fields[words[1]], let number = UInt64(words[2]) else { continue }
        disks[String(words[0]), default: Traffic()][keyPath: field] = number
      }
    }
    read(operations, ["Read": \.reads, "Write": \.writes])
    read(bytes, ["Read": \.readBytes, "Write": \.writtenBytes])
    return disks
  }

  /// The path of the block device with these numbers, such as `/dev/sda` for `8:0`; else the numbers.
  public static func deviceName(_ numbers: String) -> String {
    Disk.target(ofLink: "/sys/dev/block/\(numbers)")?.split(separator: "/").last.map { "/dev/\($0)" } ?? numbers
  }
}

extension Cgroups {
  func detail(_ path: String) -> ContainerDetail {
    var detail = ContainerDetail()
    let cpu: [String: UInt64]
    let disks: [String: ContainerDetail.Traffic]
    if self == .version2 {
      let root = Self.root + path
      cpu = Self.fields(root + "/cpu.stat")
      detail.throttledNanoseconds = (cpu["throttled_usec"] ?? 0) &* 1_000
      // `max 100000` without a limit.
      let limit = Disk.readLine(root + "/cpu.max")?.split(separator: " ") ?? []
      detail.cpuQuota = limit.first.flatMap { UInt64($0) }
      detail.cpuPeriod = limit.last.flatMap { UInt64($0) } ?? detail.cpuPeriod
      detail.memoryLimitBytes = Self.number(root + "/memory.max")
      disks = ContainerDetail.disks(statistics: Disk.readLine(root + "/io.stat") ?? "")
    } else {
      let root = "\(Self.root)/cpu\(path)"
      cpu = Self.fields(root + "/cpu.stat")
      detail.throttledNanoseconds = cpu["throttled_time"] ?? 0
      // Without limits the quota is -1, and the memory nearly 2^63.
      detail.cpuQuota = Self.number(root + "/cpu.cfs_quota_us")
      detail.cpuPeriod = Self.number(root + "/cpu.cfs_period_us") ?? detail.cpuPeriod
      let memory = Self.number("\(Self.root)/memory\(path)/memory.limit_in_bytes")
      detail.memoryLimitBytes = memory.flatMap { $0 < 1 << 62 ? $0 : nil }
      let prefix = "\(Self.root)/blkio\(path)/blkio.throttle."
      disks = ContainerDetail.disks(
        operations: Disk.readLine(prefix + "io_serviced") ?? "", bytes: Disk.readLine(prefix + "io_service_bytes") ?? ""
      )
    }
    detail.periods = cpu["nr_periods"] ?? 0
    detail.throttledPeriods = cpu["nr_throttled"] ?? 0
    detail.outOfMemoryKills = outOfMemoryKills(path)
    for (numbers, traffic) in disks { detail.disks[ContainerDetail.deviceName(numbers)] = traffic }
    return detail
  }
}
