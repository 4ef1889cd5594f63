import Linux
import Logging

/// Gives the kernel's table of connections kube-proxy's size and timeouts.
///
/// A connection through a Service works only while it has an entry. By default the kernel forgets a half-closed one
/// after a minute, and a small machine has room for only a few thousand.
package enum ConntrackSettings {
  private static let prefix: String = "/proc/sys/net/netfilter/nf_conntrack_"

  /// The values to write, by the end of their names. Sizes only grow, and an administrator's timeouts stay.
  static func changes(processors: Int, current: (String) -> Int?) -> [String: Int] {
    let entries: Int = 32_768 * min(max(processors, 4), 32)
    var changes: [String: Int] = [:]
    for (name, least) in [("max", entries), ("buckets", entries / 4)] {
      // Zero means no limit.
      if let size: Int = current(name), (1..<least).contains(size) { changes[name] = least }
    }
    if current("tcp_timeout_close_wait") == 60 { changes["tcp_timeout_close_wait"] = 3_600 }
    if current("tcp_timeout_established") == 432_000 { changes["tcp_timeout_established"] = 86_400 }
    return changes
  }

  package static func apply(log: Logger) {
    let wanted: [String: Int] = changes(processors: Machine.processors) {
      Disk.readLine(prefix + $0).flatMap { Int($0) }
    }
    for (name, value) in wanted {
      // The sizes are read-only outside the machine's first network namespace.
      do { try Disk.setIfPresent(prefix + name, to: "\(value)") } catch {
        log.info("cannot set {path}: {error}", metadata: ["path": "\(prefix + name)", "error": "\(error)"])
      }
    }
  }
}
