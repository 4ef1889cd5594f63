/// The traffic counters of a network interface since it came up.
public struct NetworkUsage: Sendable, Equatable {
  public var name: String
  public var receivedBytes: UInt64
  public var receiveErrors: UInt64
  public var sentBytes: UInt64
  public var sendErrors: UInt64
  public var receivedPackets: UInt64 = 0
  public var receiveDrops: UInt64 = 0
  public var sentPackets: UInt64 = 0
  public var sendDrops: UInt64 = 0

  /// The counters of every interface in a process's network namespace, except loopback.
  public static func interfaces(ofProcess pid: String) -> [NetworkUsage] {
    guard let bytes = try? Disk.read("/proc/\(pid)/net/dev", limit: 1 << 20) else { return [] }
    return parse(String(decoding: bytes, as: UTF8.self))
  }

  /// Parses two header lines followed by lines of `NAME: NUMBER …`. Source: proc_pid_net(5).
  static func parse(_ text: String) -> [NetworkUsage] {
    text.split(separator: "\n").compactMap { line in
      let halves = line.split(separator: ":", maxSplits: 1)
      guard halves.count == 2 else { return nil }
      let name = String(halves[0]).trimmingSpace
      let numbers = halves[1].split(separator: " ").map { UInt64($0) ?? 0 }
      guard numbers.count >= 12, name != "lo" else { return nil }
      return NetworkUsage(
        name: name, receivedBytes: numbers[0], receiveErrors: numbers[2], sentBytes: numbers[8],
        sendErrors: numbers[10], receivedPackets: numbers[1], receiveDrops: numbers[3], sentPackets: numbers[9],
        sendDrops: numbers[11])
    }
  }
}
