import Foundation
import Replica

/// The kernel's counters of the cores that this process may run on.
struct CoreTimes {
  /// In the clock ticks of `/proc/stat`.
  private var idle: UInt64 = 0
  private var total: UInt64 = 0
  /// How often a CPU quota has paused the process's cgroup or one of its ancestors.
  private var throttlings: UInt64 = 0

  init(reading read: (String) -> String?) {
    // This module isn't optimized, so Foundation does the work for each byte.
    func lines(_ path: String, beginning prefix: String) -> [[String]] {
      (read(path) ?? "").components(separatedBy: "\n").filter { $0.hasPrefix(prefix) }
        .map { $0.components(separatedBy: $0.hasPrefix("Cpus") ? "\t" : " ") }
    }
    let allowed: [[Int]] = (lines("/proc/self/status", beginning: "Cpus_allowed_list:").first?.last ?? "")
      .split(separator: ",").map { $0.split(separator: "-").compactMap { Int($0) } }
    for words in lines("/proc/stat", beginning: "cpu") {
      let ticks: [UInt64] = words.dropFirst().prefix(8).compactMap { UInt64($0) }
      guard ticks.count == 8, let core = Int(words[0].dropFirst(3)),
        allowed.contains(where: { $0.first ?? 0 <= core && core <= $0.last ?? 0 })
      else { continue }
      // A core that waits for the disk is idle too.
      (idle, total) = (idle &+ ticks[3] &+ ticks[4], ticks.reduce(total, &+))
    }
    for (directory, _) in OwnCgroups.directories(of: "cpu", reading: read) {
      throttlings &+= lines(directory + "/cpu.stat", beginning: "nr_throttled").first?.last.flatMap { UInt64($0) } ?? 0
    }
  }

  /// Zero under a quota that has run out, and if the counters are unknown: the threads' own counters then decide alone.
  func idlePercent(since earlier: CoreTimes) -> UInt64 {
    guard throttlings == earlier.throttlings, total > earlier.total, idle >= earlier.idle else { return 0 }
    return min(idle - earlier.idle, 1 << 32) * 100 / (total - earlier.total)
  }
}
